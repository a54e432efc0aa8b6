package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ecs/control/replica/storage"
	"ecs/control/state"
)

// Every connection between peers begins with a preface, which names the incarnation of the
// dialer's state. Suppose that a cluster was recovered while its leader was unreachable.
// Without the preface, Raft would let that old leader replace the new one when it returns,
// and overwrite what the new one has accepted.
//
// The preface consists of prefaceMark, which differs from all of Raft's message types,
// the preface's version, and the identities of cluster and recovery, each after a byte
// with its length.
const (
	prefaceMark    = 0xec
	prefaceVersion = 1
)

// errForeign means that a peer's state has another history than this node's.
var errForeign = errors.New("the peer belongs to another cluster, or to a separately recovered copy of this one")

// appendPreface appends the preface to b. Identities are never longer than 255 bytes.
func appendPreface(b []byte, id state.IncarnationID) []byte {
	return appendNames(append(b, prefaceMark, prefaceVersion), id)
}

func appendNames(b []byte, id state.IncarnationID) []byte {
	for _, name := range []string{id.Cluster, id.Recovery} {
		name = name[:min(len(name), 255)]
		b = append(append(b, byte(len(name))), name...)
	}
	return b
}

func readPreface(r io.Reader) (id state.IncarnationID, err error) {
	head := make([]byte, 2)
	if _, err := io.ReadFull(r, head); err != nil {
		return id, err
	}
	if head[0] != prefaceMark || head[1] != prefaceVersion {
		return id, fmt.Errorf("a connection begins with %x instead of the expected preface: does the peer run another version?", head)
	}
	return readNames(r)
}

func readNames(r io.Reader) (id state.IncarnationID, err error) {
	for _, name := range []*string{&id.Cluster, &id.Recovery} {
		text := make([]byte, 255)
		if _, err := io.ReadFull(r, text[:1]); err != nil {
			return id, err
		}
		text = text[:text[0]]
		if _, err := io.ReadFull(r, text); err != nil {
			return id, err
		}
		*name = string(text)
	}
	return id, nil
}

// gate decides which peers this node talks to. It closes all inbound connections until the
// node is admitted, and always closes those of peers from another incarnation.
type gate struct {
	StreamLayer
	store  *state.Store
	stable raft.StableStore // set by loadIncarnation
	log    *slog.Logger

	open    atomic.Bool
	stored  atomic.Pointer[state.IncarnationID] // as in stable; nil on a node without state
	refused atomic.Pointer[state.IncarnationID] // of the foreign peer that was logged last

	mu     sync.Mutex
	dialed map[*prefacedConn]struct{} // connections whose preface has the current incarnation
}

// admit opens the gate for the peers of an incarnation.
func (g *gate) admit(id state.IncarnationID) error {
	if err := g.storeIncarnation(id); err != nil {
		return err
	}
	g.open.Store(true)
	return nil
}

// Accept implements net.Listener.
func (g *gate) Accept() (net.Conn, error) {
	for {
		conn, err := g.StreamLayer.Accept()
		if err != nil {
			return nil, err
		}
		if g.open.Load() {
			return &checkedConn{Conn: conn, gate: g}, nil
		}
		_ = conn.Close() // the peer will retry
	}
}

// Dial implements raft.StreamLayer.
func (g *gate) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := g.StreamLayer.Dial(addr, timeout)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	c := &prefacedConn{Conn: conn, gate: g, preface: appendPreface(nil, g.incarnation())}
	if g.dialed == nil {
		g.dialed = make(map[*prefacedConn]struct{})
	}
	g.dialed[c] = struct{}{}
	return c, nil
}

// foreign reports whether a peer must be ignored. Members of a recovered cluster always
// know its incarnation, because the leader tells them when it admits them.
func (g *gate) foreign(theirs state.IncarnationID) bool {
	ours := g.incarnation()
	return ours.Foreign(theirs) || ours.Recovery != "" && theirs == (state.IncarnationID{})
}

// logForeign logs a foreign peer. The peer retries all the time, but is logged only once.
func (g *gate) logForeign(conn net.Conn, theirs state.IncarnationID) {
	if last := g.refused.Swap(&theirs); last == nil || *last != theirs {
		g.log.Error("refused a connection from a foreign peer", "peer", conn.RemoteAddr().String(), "cluster", theirs.Cluster,
			"recovery", theirs.Recovery, "err", errForeign)
	}
}

// checkedConn reads the preface at the first Read, so that a slow peer does not block
// Accept. It checks the incarnation at every Read, because that of this node may have
// changed. Like all of Raft's connections it has one reader.
type checkedConn struct {
	net.Conn
	gate   *gate
	read   bool
	theirs state.IncarnationID
	err    error
}

// Read implements net.Conn.
func (c *checkedConn) Read(b []byte) (n int, err error) {
	if !c.read {
		c.read = true
		c.theirs, c.err = readPreface(c.Conn)
	}
	if c.err != nil {
		return 0, c.err
	}
	if !c.gate.foreign(c.theirs) {
		n, err = c.Conn.Read(b)
	}
	if c.gate.foreign(c.theirs) {
		c.gate.logForeign(c.Conn, c.theirs)
		c.err = io.EOF // Raft logs every other error
		return 0, c.err
	}
	return n, err
}

// prefacedConn sends the preface with the first bytes. Like all of Raft's connections it
// has one writer.
type prefacedConn struct {
	net.Conn
	gate    *gate
	preface []byte // nil once it is sent
}

// Write implements net.Conn.
func (c *prefacedConn) Write(b []byte) (int, error) {
	if c.preface == nil {
		return c.Conn.Write(b)
	}
	head := len(c.preface)
	n, err := c.Conn.Write(append(c.preface, b...))
	c.preface = nil // after an error Raft closes the connection
	return max(0, n-head), err
}

// Close implements net.Conn.
func (c *prefacedConn) Close() error {
	c.gate.mu.Lock()
	delete(c.gate.dialed, c)
	c.gate.mu.Unlock()
	return c.Conn.Close()
}

// incarnationKey is the key under which the stable store has the incarnation's ID. The node
// needs the ID to talk to its peers, and can apply its log only after it has heard from a leader.
var incarnationKey = []byte(storage.IdentityKey)

// incarnation returns the stored ID, or that of the state if none is stored.
func (g *gate) incarnation() state.IncarnationID {
	if id := g.stored.Load(); id != nil {
		return *id
	}
	return g.store.Snapshot().IncarnationID()
}

// storeIncarnation stores a changed ID. It closes the connections that this node has dialed,
// because their peers learned the previous ID from the preface.
func (g *gate) storeIncarnation(id state.IncarnationID) error {
	if old := g.stored.Load(); id.Cluster == "" || old != nil && *old == id {
		return nil
	}
	if err := g.stable.Set(incarnationKey, appendNames(nil, id)); err != nil {
		return fmt.Errorf("store the cluster's identity: %w", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stored.Store(&id)
	for c := range g.dialed {
		_ = c.Conn.Close() // Raft will dial again
	}
	g.dialed = nil
	return nil
}

// loadIncarnation reads the ID from stable, and makes storeIncarnation write there.
func (g *gate) loadIncarnation(stable raft.StableStore) error {
	g.stable = stable
	data, err := stable.Get(incarnationKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the cluster's identity: %w", err)
	}
	if len(data) == 0 {
		return nil
	}
	id, err := readNames(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("read the cluster's identity: %w", err)
	}
	g.stored.Store(&id)
	return nil
}
