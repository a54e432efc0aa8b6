package replica

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// addressBook chooses the address for each request to a peer. Raft's configuration has an address for each peer, but
// only a leader can change that. If most nodes have got new addresses while they were stopped, they can elect a
// leader only at the addresses that they announce themselves.
//
// The configured address has priority, so that a copy of a running node cannot take that node's place.
type addressBook struct {
	announced func() map[string]string // see Config.Announced; nil: none is known
	failed    sync.Map                 // by raft.ServerID, the address of the last request that has failed
}

// send calls request with the peer's address, and returns that address.
func (b *addressBook) send(id raft.ServerID, configured raft.ServerAddress,
	request func(raft.ServerAddress) error) (raft.ServerAddress, error) {
	addr, err := b.choose(id, configured)
	if err != nil {
		return "", err
	}
	if err := request(addr); err != nil {
		b.failed.Store(id, addr)
		return "", err
	}
	return addr, nil
}

// checkResponder returns an error if a response comes from another node than the peer. Raft does not check that, so it
// would count a node that has taken over the peer's address twice. Releases up to 1.4.0 leave the ID out of their
// responses to heartbeats, which neither elect a leader nor commit an entry.
func checkResponder(peer raft.ServerID, response raft.RPCHeader) error {
	responder := raft.ServerID(response.ID)
	if responder != "" && responder != peer {
		return fmt.Errorf("control node %s has responded instead of %s", responder, peer)
	}
	return nil
}

// choose never returns a configured address that another node has taken over. That may be this node itself, and a
// leader steps down when it gets its own request.
func (b *addressBook) choose(id raft.ServerID, configured raft.ServerAddress) (raft.ServerAddress, error) {
	if b.announced == nil {
		return configured, nil
	}
	all := b.announced()
	announced := raft.ServerAddress(all[string(id)])
	if announced == configured {
		return configured, nil
	}
	taken := false
	for _, addr := range all {
		taken = taken || addr == string(configured)
	}
	failed, _ := b.failed.Load(id)
	switch {
	case announced != "" && (taken || failed == configured):
		return announced, nil
	case taken:
		return "", fmt.Errorf("another control node has the address %s now, and the new one of %s is unknown",
			configured, id)
	}
	return configured, nil
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, configured raft.ServerAddress,
	q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
	_, err := t.addresses.send(id, configured, func(addr raft.ServerAddress) error {
		if err := t.NetworkTransport.RequestPreVote(id, addr, q, a); err != nil {
			return err
		}
		return checkResponder(id, a.RPCHeader)
	})
	return err
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, configured raft.ServerAddress,
	q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
	_, err := t.addresses.send(id, configured, func(addr raft.ServerAddress) error {
		if err := t.NetworkTransport.RequestVote(id, addr, q, a); err != nil {
			return err
		}
		return checkResponder(id, a.RPCHeader)
	})
	return err
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, configured raft.ServerAddress,
	q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader) error {
	_, err := t.addresses.send(id, configured, func(addr raft.ServerAddress) error {
		return t.NetworkTransport.InstallSnapshot(id, addr, q, a, data)
	})
	return err
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, configured raft.ServerAddress,
	q *raft.TimeoutNowRequest, a *raft.TimeoutNowResponse) error {
	_, err := t.addresses.send(id, configured, func(addr raft.ServerAddress) error {
		return t.NetworkTransport.TimeoutNow(id, addr, q, a)
	})
	return err
}

// Move changes the address of a node in the configuration, and does nothing if the node is not in it.
//
// Raft refuses two nodes with one address, and nodes may have exchanged theirs. A node that is still listed at addr
// therefore gets a placeholder, until it asks for its own move. Move fails if that node still runs at addr.
func (t *Turn) Move(id, addr string) error {
	if _, listed := t.up.member(raft.ServerID(id)); !listed {
		return nil
	}
	for _, s := range t.up.servers() {
		if string(s.Address) != addr || string(s.ID) == id {
			continue
		}
		if t.up.runsAt(s.ID, addr) {
			return fmt.Errorf("move %s to %s: control node %s runs at that address", id, addr, s.ID)
		}
		if err := t.Add(string(s.ID), "unknown-"+string(s.ID)); err != nil {
			return err
		}
	}
	return t.Add(id, addr)
}

// runsAt reports whether this node, as the leader, knows that a node is at an address now.
func (up *running) runsAt(id raft.ServerID, addr string) bool {
	if id == up.self {
		return string(up.transport.LocalAddr()) == addr
	}
	contact, known := up.contact(id)
	return known && contact.Addr == addr && contact.Heard < failedAfter
}
