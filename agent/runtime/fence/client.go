package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ecs/internal/wait"
)

// Client manages the entries of one agent at a fence. It is safe for concurrent use. A
// nil Client means that there is no fence: all methods succeed without an effect, except
// for Kill.
type Client struct {
	path string
	log  *slog.Logger
	wake chan struct{} // one slot: there is something to send

	mu struct {
		sync.Mutex
		seq     uint64
		held    map[string]*heldEntry
		calls   map[uint64]*call // requests without an answer
		trouble error            // why the fence does not work, or nil
		closed  bool             // Run has ended
	}
}

var errClosed = errors.New("the agent is shutting down")

// heldEntry is an entry that the fence should have, until it is removed.
type heldEntry struct {
	Entry
	added bool // the fence has had it, and gets it again after a reconnection
	moved bool // the new deadline was not sent yet
	// confirmed is the latest deadline that the fence has confirmed; 0: none since the
	// last reconnection.
	confirmed time.Duration
}

// call is a request to the fence.
type call struct {
	request
	sent   bool
	answer chan answer // one slot; nil if no caller waits
}

// New makes a Client of the fence that listens at path. Run connects it.
func New(path string, log *slog.Logger) *Client {
	c := &Client{path: path, log: log, wake: make(chan struct{}, 1)}
	c.mu.held = make(map[string]*heldEntry)
	c.mu.calls = make(map[uint64]*call)
	c.mu.trouble = errors.New("not connected yet")
	return c
}

// Add makes the fence end e at its deadline. When it returns nil, the fence has confirmed
// the entry and keeps it even if this process or the fence's ends. Without a connection
// it waits for one until ctx ends. An existing entry with this id gets the new deadline,
// or ErrEnded if that is too late.
func (c *Client) Add(ctx context.Context, e Entry) error {
	if c == nil {
		return nil
	}
	if err := e.check(); err != nil {
		return fmt.Errorf("add %s to the fence: %w", e.ID, err)
	}
	c.mu.Lock()
	h := &heldEntry{Entry: e}
	c.mu.held[e.ID] = h
	c.mu.Unlock()
	_, err := c.call(ctx, request{Op: opAdd, Entry: e})

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		if c.mu.held[e.ID] == h {
			delete(c.mu.held, e.ID)
		}
		return fmt.Errorf("add %s to the fence: %w", e.ID, err)
	}
	// If it was renewed meanwhile, the new deadline has to be sent too.
	h.added, h.confirmed = true, e.Deadline
	if h.moved = h.Deadline != e.Deadline; h.moved {
		wait.Notify(c.wake)
	}
	return nil
}

// Holds returns the latest deadline that the fence has confirmed for an entry, or 0 if
// the fence does not work.
func (c *Client) Holds(id string) time.Duration {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.mu.held[id]; h != nil && c.mu.trouble == nil {
		return h.confirmed
	}
	return 0
}

// Renew changes an entry's deadline to a later one. It never blocks: the newest deadline
// is sent with the next request, within pingEvery, or at once if the confirmed one is
// near. Without a connection it is sent after the next one is made. Unknown entries are
// ignored.
func (c *Client) Renew(id string, deadline time.Duration) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.mu.held[id]; h != nil && deadline > h.Deadline {
		h.Deadline, h.moved = deadline, true
		if h.confirmed < Boottime()+renewAhead {
			wait.Notify(c.wake)
		}
	}
}

// Remove removes an entry whose program has ended. It can be repeated. From the call on
// nothing is sent about the entry, even if the confirmation does not arrive before ctx
// ends.
func (c *Client) Remove(ctx context.Context, id string) error {
	if c == nil {
		return nil
	}
	c.forget(id)
	if _, err := c.call(ctx, request{Op: opRemove, Entry: Entry{ID: id}}); err != nil {
		return fmt.Errorf("remove %s from the fence: %w", id, err)
	}
	return nil
}

// Kill makes the fence kill an entry's processes at once. nil means that none is left.
// The end of ctx ends the wait, not the kill.
func (c *Client) Kill(ctx context.Context, id string) error {
	err := ErrNone
	if c != nil {
		_, err = c.call(ctx, request{Op: opKill, Entry: Entry{ID: id}})
	}
	if err != nil {
		return fmt.Errorf("kill %s through the fence: %w", id, err)
	}
	return nil
}

// List returns the fence's entries, including those of earlier agents.
func (c *Client) List(ctx context.Context) ([]Entry, error) {
	if c == nil {
		return nil, nil
	}
	a, err := c.call(ctx, request{Op: opList})
	if err != nil {
		return nil, fmt.Errorf("list what the fence holds: %w", err)
	}
	return a.Entries, nil
}

// Healthy returns nil if the fence answers and works, and otherwise an error for people.
func (c *Client) Healthy() error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.trouble != nil {
		return fmt.Errorf("the fence at %s: %w", c.path, c.mu.trouble)
	}
	return nil
}

// call sends a request and waits for its answer, over any number of connections: every
// request can be repeated.
func (c *Client) call(ctx context.Context, r request) (answer, error) {
	waiting := make(chan answer, 1)
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return answer{}, errClosed
	}
	seq := c.queueLocked(r, waiting)
	c.mu.Unlock()
	select {
	case a := <-waiting:
		return a, a.err()
	case <-ctx.Done():
	}
	c.mu.Lock()
	delete(c.mu.calls, seq)
	trouble := c.mu.trouble
	c.mu.Unlock()
	if trouble != nil {
		return answer{}, fmt.Errorf("%w (%w)", ctx.Err(), trouble)
	}
	return answer{}, ctx.Err()
}

func (c *Client) queueLocked(r request, waiting chan answer) uint64 {
	c.mu.seq++
	r.Seq = c.mu.seq
	c.mu.calls[r.Seq] = &call{request: r, answer: waiting}
	wait.Notify(c.wake)
	return r.Seq
}

func (c *Client) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.held, id)
}

// resume restores the state of the fence on a new connection: unanswered requests are
// sent again, and every entry too, because the fence may have restarted.
func (c *Client) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for seq, unanswered := range c.mu.calls {
		if unanswered.sent = false; unanswered.answer == nil {
			delete(c.mu.calls, seq)
		}
	}
	for _, h := range c.mu.held {
		if h.added {
			c.addAgainLocked(h)
		}
	}
	wait.Notify(c.wake)
}

func (c *Client) addAgainLocked(h *heldEntry) {
	h.moved, h.confirmed = false, 0
	c.queueLocked(request{Op: opAdd, Entry: h.Entry}, nil)
}

// unsent returns the requests to send, in the order of their calls, and the changed
// deadlines.
func (c *Client) unsent() (requests []request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, waiting := range c.mu.calls {
		if !waiting.sent {
			waiting.sent = true
			requests = append(requests, waiting.request)
		}
	}
	slices.SortFunc(requests, func(a, b request) int { return cmp.Compare(a.Seq, b.Seq) })
	var moved []renewal
	for _, h := range c.mu.held {
		if h.added && h.moved {
			h.moved = false
			moved = append(moved, renewal{h.ID, h.Deadline})
		}
	}
	for part := range slices.Chunk(moved, renewalsPerRequest) {
		c.mu.seq++
		r := request{Seq: c.mu.seq, Op: opRenew, Renewals: part}
		c.mu.calls[r.Seq] = &call{request: r, sent: true}
		requests = append(requests, r)
	}
	return requests
}

// handleAnswer handles one answer.
func (c *Client) handleAnswer(a answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.trouble = nil
	if a.Trouble != "" {
		c.mu.trouble = errors.New(a.Trouble)
	}
	for _, id := range a.Lost {
		if h := c.mu.held[id]; h != nil && h.added {
			c.addAgainLocked(h)
		}
	}
	answered := c.mu.calls[a.Seq]
	if answered == nil {
		return
	}
	delete(c.mu.calls, a.Seq)
	switch {
	case answered.answer != nil:
		answered.answer <- a
	case answered.Op == opRenew:
		for _, r := range answered.Renewals {
			if !slices.Contains(a.Lost, r.ID) {
				c.confirmLocked(r.ID, r.Deadline)
			}
		}
	default:
		c.addedAgainLocked(answered.Entry, a.err())
	}
}

func (c *Client) confirmLocked(id string, deadline time.Duration) {
	if h := c.mu.held[id]; h != nil && h.added { // else its Add has not finished
		h.confirmed = deadline
	}
}

// addedAgainLocked handles the answer for an entry that was sent again.
func (c *Client) addedAgainLocked(e Entry, err error) {
	if err == nil {
		c.confirmLocked(e.ID, e.Deadline)
		return
	}
	c.log.Warn("the fence refused an entry that it had before", "id", e.ID, "err", err)
	if h := c.mu.held[e.ID]; errors.Is(err, ErrEnded) {
		delete(c.mu.held, e.ID) // its processes have ended
	} else if h != nil {
		h.moved = true // the next renewal reports it as lost, and then it is added again
	}
}

// disconnected stores why there is no connection.
func (c *Client) disconnected(err error) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first = c.mu.trouble == nil || c.mu.trouble.Error() != err.Error()
	c.mu.trouble = err
	return first
}

// failCalls fails all waiting and future calls.
func (c *Client) failCalls() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.closed, c.mu.trouble = true, errClosed
	for seq, unanswered := range c.mu.calls {
		delete(c.mu.calls, seq)
		if unanswered.answer != nil {
			unanswered.answer <- answer{Error: errClosed.Error()}
		}
	}
}
