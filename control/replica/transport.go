package replica

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ecs/internal/wait"
)

// beatsPerTimeout is how many heartbeats an idle leader sends in a heartbeat timeout.
// Raft itself would send ten, which causes half of an idle leader's load. With three, two
// may be late.
const beatsPerTimeout = 3

// maxPool is how many idle connections to a peer are kept open.
const maxPool = 3

// transport extends Raft's network transport:
//   - It sends fewer heartbeats, see beatsPerTimeout.
//   - It holds back a follower's answer until this node's own disk has the entries, see
//     parallelLog.
//   - It records when each follower last confirmed this node's leadership, see
//     Node.Verify.
//   - It sends the commit index to followers at once. Raft alone sends it with the next
//     entry or after CommitTimeout, and a client that waits at a follower would wait for
//     that.
//   - It lets only Raft's main goroutine change the term, and installs no snapshot
//     twice, see inbox.
//   - It follows peers to their new addresses, see addressBook.
type transport struct {
	*raft.NetworkTransport
	inbox     *inbox
	addresses addressBook
	leads     func(term uint64) bool // whether this node currently leads in that term
	// awaitDisk waits for this node's own disk; see parallelLog.
	awaitDisk func(index uint64, closing <-chan struct{}) error

	beat  time.Duration // interval between heartbeats to a follower
	start time.Time     // heartbeats are sent at multiples of beat after it
	// verifying counts the callers that need heartbeats at once; verifyStarted fires when
	// there is another one.
	verifying     atomic.Int32
	verifyStarted signal

	requests atomic.Uint64 // number of the last request to any follower
	closing  chan struct{}
	workers  sync.WaitGroup

	mu struct {
		sync.Mutex
		closed bool
		peers  map[raft.ServerID]*peer
		// the newest entry applied here, which is therefore committed
		index, term uint64
	}
}

// peer is what the answers of one follower have shown.
type peer struct {
	term        uint64                    // of its last answer
	lastRequest uint64                    // number of the latest request that it answered
	match       uint64                    // its log equals ours up to this index
	knownCommit uint64                    // the commit index that it knows
	lastContact time.Time                 // when the latest request that it answered was sent
	addr        raft.ServerAddress        // in the configuration
	reached     raft.ServerAddress        // where it last answered
	last        raft.AppendEntriesRequest // without entries
	wake        chan struct{}             // for notifyCommits
}

func newTransport(self raft.ServerID, stream StreamLayer, timing Timing, logger hclog.Logger,
	leads, follows func(term uint64) bool) *transport {
	t := &transport{leads: leads, closing: make(chan struct{}), beat: timing.HeartbeatTimeout / beatsPerTimeout, start: time.Now()}
	t.mu.peers = make(map[raft.ServerID]*peer)
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  stream,
		MaxPool: maxPool,
		// Pipelining can deadlock (hashicorp/raft issue 611) and gains little.
		MaxRPCsInFlight: 1,
		Timeout:         timing.RPCTimeout,
		Logger:          logger,
	})
	t.inbox = newInbox(self, follows, t.closing)
	t.workers.Go(func() { t.inbox.forward(t.NetworkTransport.Consumer()) })
	return t
}

// AppendEntries implements raft.Transport. It sends heartbeats and entries.
func (t *transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	if heartbeat(q) {
		t.pace(id, q.Term)
	}
	number, sent := t.requests.Add(1), time.Now()
	reached, err := t.addresses.send(id, addr, func(at raft.ServerAddress) error {
		if err := t.NetworkTransport.AppendEntries(id, at, q, a); err != nil {
			return err
		}
		return checkResponder(id, a.RPCHeader)
	})
	if err != nil {
		return err
	}
	if a.Term == q.Term {
		t.answered(id, addr, reached, q, a.Success, number, sent)
	}
	if k := len(q.Entries); k > 0 && a.Success {
		return t.awaitDisk(q.Entries[k-1].Index, t.closing)
	}
	return nil
}

// heartbeat distinguishes Raft's heartbeats from requests about the log.
func heartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.LeaderCommitIndex == 0 && len(q.Entries) == 0
}

// pace delays a heartbeat until about one beat after the follower's last answer in this
// term, unless a caller waits for the answer. Heartbeats to all followers are sent at the
// same time, so that an idle leader wakes up only once for them.
func (t *transport) pace(id raft.ServerID, term uint64) {
	needed := t.verifyStarted.wait()
	if t.verifying.Load() > 0 {
		return
	}
	t.mu.Lock()
	var due time.Duration
	if p := t.mu.peers[id]; p != nil && p.term == term {
		next := (p.lastContact.Sub(t.start) + t.beat).Round(t.beat)
		due = time.Until(t.start.Add(next))
	}
	t.mu.Unlock()
	if due <= 0 {
		return
	}
	_ = wait.Either(context.Background(), due, needed, t.closing)
}

// sendNow disables the delay of heartbeats until done is called.
func (t *transport) sendNow() (done func()) {
	t.verifying.Add(1)
	t.verifyStarted.fire()
	return func() { t.verifying.Add(-1) }
}

// answered records that a follower accepts this node as the leader of q.Term.
func (t *transport) answered(id raft.ServerID, addr, reached raft.ServerAddress,
	q *raft.AppendEntriesRequest, success bool, number uint64, sent time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.mu.peers[id]
	if p == nil {
		if t.mu.closed {
			return
		}
		p = &peer{wake: make(chan struct{}, 1)}
		t.mu.peers[id] = p
		wake := p.wake
		t.workers.Go(func() { t.notifyCommits(id, p, wake) })
	}
	switch {
	case q.Term < p.term:
		return
	case q.Term > p.term:
		*p = peer{term: q.Term, wake: p.wake}
	}
	p.lastRequest = max(p.lastRequest, number)
	if sent.After(p.lastContact) {
		p.lastContact, p.reached = sent, reached
	}
	if !success || q.PrevLogEntry == 0 && len(q.Entries) == 0 {
		return // the answer says nothing about its log
	}
	match := q.PrevLogEntry
	if k := len(q.Entries); k > 0 {
		match = q.Entries[k-1].Index
	}
	p.match = max(p.match, match)
	p.knownCommit = max(p.knownCommit, min(q.LeaderCommitIndex, match))
	p.addr, p.last = addr, *q
	p.last.Entries = nil
	if t.needsCommitIndex(p) {
		wait.Notify(p.wake)
	}
}

// confirmed reports whether a majority of the voters, including this node, confirmed its
// leadership in the given term in answers to requests after the given number.
func (t *transport) confirmed(servers []raft.Server, self raft.ServerID, term, after uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	voters, agree := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == self {
			agree++
		} else if p := t.mu.peers[s.ID]; p != nil && p.term == term && p.lastRequest > after {
			agree++
		}
	}
	return agree > voters/2
}

// contact returns what a follower's answers in a term have shown.
func (t *transport) contact(id raft.ServerID, term uint64) (Contact, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.mu.peers[id]
	if p == nil || p.term != term {
		return Contact{}, false
	}
	return Contact{Heard: time.Since(p.lastContact), Addr: string(p.reached), Match: p.match}, true
}

// committed records the newest entry that is applied here, and notifies the followers
// that have it.
func (t *transport) committed(index, term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.index, t.mu.term = index, term
	for _, p := range t.mu.peers {
		if t.needsCommitIndex(p) {
			wait.Notify(p.wake)
		}
	}
}

// notifyCommits sends the commit index to one follower whenever that has the entry but
// does not know that it is committed. It returns when the transport closes.
func (t *transport) notifyCommits(id raft.ServerID, p *peer, wake <-chan struct{}) {
	for {
		select {
		case <-wake:
		case <-t.closing:
			return
		}
		q, addr, ok := t.commitMessage(p)
		if !ok || !t.leads(q.Term) {
			continue
		}
		var a raft.AppendEntriesResponse
		// Errors are ignored: Raft sends the commit index again after CommitTimeout.
		_ = t.AppendEntries(id, addr, &q, &a)
	}
}

// needsCommitIndex reports whether a follower has the newest committed entry but does not
// know that it is committed.
func (t *transport) needsCommitIndex(p *peer) bool {
	return p.term == t.mu.term && p.match >= t.mu.index && p.knownCommit < t.mu.index
}

// commitMessage returns a request that contains only the commit index.
func (t *transport) commitMessage(p *peer) (q raft.AppendEntriesRequest, addr raft.ServerAddress, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.needsCommitIndex(p) {
		return q, addr, false
	}
	q = p.last
	q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex = t.mu.index, t.mu.term, t.mu.index
	return q, p.addr, true
}

// closeAll closes the transport and all connections, and waits for the workers.
func (t *transport) closeAll() {
	t.mu.Lock()
	closed := t.mu.closed
	t.mu.closed = true
	t.mu.Unlock()
	if closed {
		return
	}
	close(t.closing)
	_ = t.NetworkTransport.Close() // never fails
	t.workers.Wait()
}
