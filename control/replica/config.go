package replica

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ecs/control/state"
	ecsv1 "ecs/proto/ecs/v1"
)

// Config configures a Node. Zero values of the fields that DefaultConfig sets mean its
// defaults.
type Config struct {
	ID   string // must never change
	Addr string // what peers dial; must be the Stream's, or empty
	Dir  string // for log, snapshots and disk probe; created if missing, unused if Stores is set
	// Stream is the network for Raft's connections. Run closes it.
	Stream StreamLayer
	Stores *Stores      // nil: on disk in Dir
	Store  *state.Store // must be new: Run fills it from snapshot and log
	// Closed makes a node without state refuse all peers until it forms a cluster
	// (Bootstrap) or Admit is called. Otherwise a voter that has lost its disk could vote
	// against entries that it acknowledged before.
	Closed bool
	// Announced, if set, returns the addresses that this node and its running peers have now, by ID. The node uses
	// them for peers that are no longer at the address in Raft's configuration. It must not block.
	Announced func() map[string]string
	// Logger also gets Raft's own logs.
	Logger  *slog.Logger
	Metrics *metrics.Metrics

	Timing
	// SnapshotThreshold is the number of log entries after which a new snapshot is made.
	SnapshotThreshold uint64
	// TrailingLogs is how many entries are kept after a snapshot, so that a follower that
	// was disconnected for a while needs no snapshot. It must exceed what is written
	// while a snapshot is transferred, or a follower never catches up.
	TrailingLogs uint64

	// SegmentSize is the size of the log's files in bytes. 0 means 64 MiB.
	SegmentSize int

	// Compose, if set, may complete the commands of an entry before it is proposed: it
	// may set the node of a Submit. It is called from one goroutine, in the order of the
	// entries, and must not block. The function that it returns is called with the
	// outcomes once the entry is applied here, or with nil if the entry failed or its
	// result is unknown.
	Compose func(batch []state.Command) (settled func([]state.Outcome))

	// Applied, if set, is called after each entry of the log with the entry's term and
	// the state after it. It is called from one goroutine, in the order of the log, also
	// for entries that are applied again after a restart. It must not block.
	Applied func(term uint64, sn *state.Snapshot)

	// Marked, if set, is called like Applied, but only for the entries of Mark.
	Marked func(sn *state.Snapshot)

	// Restored, if set, is called with the state of a snapshot, at the start and when the leader has
	// sent one. No entry is applied until it returns.
	Restored func(sn *state.Snapshot)

	// History, if set, is called between two entries, and returns what a snapshot keeps beside the state.
	History func() []*ecsv1.OwnerHistory

	// Unapplied, if set, is called once at the start, before Raft answers anybody, with the stored entries that
	// follow the snapshot. They may not be committed, and are applied only when a leader says that they are.
	Unapplied func(entries iter.Seq[[]byte])

	// Fatal, if set, is called once, from any goroutine, when the node can't continue:
	// its disk hangs, is full, broken or read-only, this version can't read the log, or
	// its data is damaged (see IsDamage; the next start heals that). It should exit the process: a leader whose disk hangs would stay leader without
	// answering requests. Run returns the same error, and abandons goroutines that hang
	// on the disk.
	Fatal func(error)

	// probe writes to the disk, for the watchdog; nil: to a file in Dir.
	probe func() error
}

// Timing has Raft's timeouts and intervals. See DefaultConfig for the values.
type Timing struct {
	// HeartbeatTimeout is how long a follower waits for a message of the leader before it
	// starts an election. The leader sends three heartbeats in that time.
	HeartbeatTimeout time.Duration
	// ElectionTimeout is how long an election may take before the next one begins. It
	// must be at least HeartbeatTimeout.
	ElectionTimeout time.Duration
	// LeaderLeaseTimeout is how long a leader stays leader without contact to a majority.
	// It must be at most HeartbeatTimeout.
	LeaderLeaseTimeout time.Duration
	// CommitTimeout is how long an idle leader waits before it sends the commit index to
	// its followers again. They normally receive it at once.
	CommitTimeout time.Duration
	// RPCTimeout limits dialing and each request to a peer. It is also the longest time
	// until peers are in contact again after a network partition.
	RPCTimeout time.Duration
	// SnapshotInterval is the minimum time between two checks whether a snapshot is due;
	// the maximum is twice that.
	SnapshotInterval time.Duration
	// Stabilization is how long a node without a vote must have been healthy before it
	// may get one.
	Stabilization time.Duration
}

// DefaultConfig returns the settings for production.
//
// A follower detects a dead leader after one to three heartbeat timeouts, and an election
// succeeds only when a majority has detected it. In a cluster of three, a new leader answers
// after about 2.4 timeouts, and after 4.5 at worst. A timeout of 600 ms keeps that under 3 s.
// A shorter one would cause needless elections on an overloaded machine.
func DefaultConfig() Config {
	return Config{
		Timing: Timing{
			HeartbeatTimeout:   600 * time.Millisecond,
			ElectionTimeout:    600 * time.Millisecond,
			LeaderLeaseTimeout: 600 * time.Millisecond,
			CommitTimeout:      time.Second,
			RPCTimeout:         3 * time.Second,
			SnapshotInterval:   2 * time.Minute,
			Stabilization:      5 * time.Second,
		},
		SnapshotThreshold: 8192,
		TrailingLogs:      10240,
	}
}

// withDefaults returns c with the defaults for all fields that are zero.
func (c Config) withDefaults() Config {
	d := DefaultConfig()
	c.HeartbeatTimeout = cmp.Or(c.HeartbeatTimeout, d.HeartbeatTimeout)
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, max(d.ElectionTimeout, c.HeartbeatTimeout))
	c.LeaderLeaseTimeout = cmp.Or(c.LeaderLeaseTimeout, min(d.LeaderLeaseTimeout, c.HeartbeatTimeout))
	c.CommitTimeout = cmp.Or(c.CommitTimeout, d.CommitTimeout)
	c.RPCTimeout = cmp.Or(c.RPCTimeout, d.RPCTimeout)
	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, d.SnapshotInterval)
	c.Stabilization = cmp.Or(c.Stabilization, d.Stabilization)
	c.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, d.SnapshotThreshold)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, d.TrailingLogs)
	return c
}

func (c *Config) validate() error {
	var errs []error
	need := func(ok bool, what string) {
		if !ok {
			errs = append(errs, errors.New(what))
		}
	}
	need(c.ID != "", "an ID is needed")
	need(c.Stream != nil, "a stream layer is needed")
	need(c.Store != nil, "a state store is needed")
	need(c.Logger != nil, "a logger is needed")
	need(c.Metrics != nil, "metrics are needed")
	need(c.Stores != nil || c.Dir != "", "a directory is needed")
	if c.Stream != nil && c.Addr != "" {
		need(c.Addr == c.Stream.Addr().String(), fmt.Sprintf("the address is %s but the stream's is %s", c.Addr, c.Stream.Addr()))
	}
	return errors.Join(errs...)
}

func (c *Config) forRaft(logger hclog.Logger) *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(c.ID)
	r.HeartbeatTimeout = c.HeartbeatTimeout
	r.ElectionTimeout = c.ElectionTimeout
	r.LeaderLeaseTimeout = c.LeaderLeaseTimeout
	r.CommitTimeout = c.CommitTimeout
	r.SnapshotInterval = c.SnapshotInterval
	r.SnapshotThreshold = c.SnapshotThreshold
	r.TrailingLogs = c.TrailingLogs
	r.MaxAppendEntries = maxAppendEntries
	r.NoLegacyTelemetry = true
	r.Logger = logger
	return r
}

// maxAppendEntries limits the entries in one request to a follower. Together with the
// size of an entry that is 16 MiB, which can be sent within RPCTimeout.
const maxAppendEntries = 32
