// Package replica is a small interface to hashicorp/raft: propose a command, read a state
// that includes everything acknowledged, and watch who leads in which term. Only it and
// its package storage import raft. It owns the log and the snapshots on disk, replaces them if
// they are damaged, and stops the process if that disk fails.
//
// It does not interpret commands and outcomes. It passes the log's entries to package
// state, in order and from one goroutine.
//
// # Voters
//
// Three or five nodes vote, in different zones (voters.go). A new node gets a vote when it has kept up for 5 s and the
// number of voters can become odd. A failed voter counts as a voter until a healthy node can take its place.
//
// A voter that has lost its data takes no part in Raft until the leader has removed its vote. Otherwise it could help
// to elect a leader that lacks entries which this voter had confirmed. A node that finds damage while it runs restarts
// its process, and heals in the same way.
//
// # Differences from hashicorp/raft
//
//   - The leader tells followers about a commit at once, so that they can respond to waiting callers (transport.go).
//   - The leader sends an entry while it is still writing that entry to its own disk (parallel_log.go).
//   - Nodes find each other after all their addresses have changed (addresses.go).
//   - Only Raft's main goroutine changes the term (inbox.go).
//   - A follower survives a request that arrives twice after a snapshot (after_snapshot.go).
package replica
