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

// Client manages the entries of one agent at a fence. It is safe for concurrent use. A nil Client means that there is
// no fence: Kill then returns ErrNone, and all other methods succeed without an effect.
type Client struct {
	path string
	log  *slog.Logger
	wake chan struct{} // This channel has a buffer of one. It signals that there is something to send.

	mu struct {
		sync.Mutex
		seq     uint64
		held    map[string]*heldEntry
		calls   map[uint64]*call // These requests have no response yet. The key is request.Seq.
		trouble error            // This error says why the fence is unhealthy. It is nil if the fence works.
		closed  bool             // Run has ended, so all calls fail.
	}
}

var errClosed = errors.New("the agent is shutting down")

// heldEntry is the client's copy of an entry that the fence should have. The copy is kept until the entry is removed.
type heldEntry struct {
	Entry
	// added means that the fence has accepted the entry. The client sends such an entry again after a reconnection.
	added bool
	// renewalPending means that the entry has a new deadline that has not been sent yet.
	renewalPending bool
	// confirmed is the latest deadline that the fence has confirmed. It is 0 if the fence has confirmed no deadline
	// since the last reconnection.
	confirmed time.Duration
}

// call is a request to the fence.
type call struct {
	request
	sent     bool
	response chan response // This channel has a buffer of one. It is nil if no caller waits for the response.
}

// New makes a Client for the fence that listens at path. The Client does not connect until Run is called.
func New(path string, log *slog.Logger) *Client {
	c := &Client{path: path, log: log, wake: make(chan struct{}, 1)}
	c.mu.held = make(map[string]*heldEntry)
	c.mu.calls = make(map[uint64]*call)
	c.mu.trouble = errors.New("not connected yet")
	return c
}

// Add makes the fence end e at its deadline. If Add returns nil, the fence has confirmed the entry, and keeps it even
// if the agent or the fence restarts. If there is no connection, Add waits for one until ctx ends.
//
// If the fence already has an entry with this id, that entry gets the new deadline. Add returns ErrEnded if the entry
// has already ended.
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
	h.added, h.confirmed = true, e.Deadline
	// If Renew was called while Add waited for the response, the new deadline has to be sent too.
	h.renewalPending = h.Deadline != e.Deadline
	if h.renewalPending {
		wait.Notify(c.wake)
	}
	return nil
}

// Holds returns the latest deadline that the fence has confirmed for an entry. It returns 0 if the fence is unhealthy.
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

// Renew moves an entry's deadline to a later time. It never blocks, and it ignores unknown entries.
//
// The newest deadline is sent with the next request, which goes out within pingEvery. If the confirmed deadline is
// near, the new deadline is sent at once. If there is no connection, the new deadline is sent after the client has
// reconnected.
func (c *Client) Renew(id string, deadline time.Duration) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.mu.held[id]; h != nil && deadline > h.Deadline {
		h.Deadline, h.renewalPending = deadline, true
		if h.confirmed < Boottime()+renewAhead {
			wait.Notify(c.wake)
		}
	}
}

// Remove removes an entry whose program has ended. It is idempotent. After the call, the client neither renews the
// entry nor adds it again, even if ctx ends before the fence has confirmed the removal.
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

// Kill makes the fence kill an entry's processes at once. A nil error means that no process is left. If ctx ends, Kill
// stops waiting, but the fence continues to kill the processes.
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
	resp, err := c.call(ctx, request{Op: opList})
	if err != nil {
		return nil, fmt.Errorf("list what the fence holds: %w", err)
	}
	return resp.Entries, nil
}

// Healthy returns nil if the fence responds and works. Otherwise it returns an error whose text is shown to people.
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

// call sends a request and waits for the response. If the connection breaks, the request is sent again on the next
// connection. That is safe, because every request is idempotent.
func (c *Client) call(ctx context.Context, r request) (response, error) {
	waiting := make(chan response, 1)
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return response{}, errClosed
	}
	seq := c.queueLocked(r, waiting)
	c.mu.Unlock()
	select {
	case resp := <-waiting:
		return resp, resp.err()
	case <-ctx.Done():
	}
	c.mu.Lock()
	delete(c.mu.calls, seq)
	trouble := c.mu.trouble
	c.mu.Unlock()
	if trouble != nil {
		return response{}, fmt.Errorf("%w (%w)", ctx.Err(), trouble)
	}
	return response{}, ctx.Err()
}

func (c *Client) queueLocked(r request, waiting chan response) uint64 {
	c.mu.seq++
	r.Seq = c.mu.seq
	c.mu.calls[r.Seq] = &call{request: r, response: waiting}
	wait.Notify(c.wake)
	return r.Seq
}

func (c *Client) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.held, id)
}

// resume restores the state of the fence on a new connection. It queues again all requests for which a caller still
// waits. It also queues all entries again, because the fence may have restarted.
func (c *Client) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for seq, unanswered := range c.mu.calls {
		unanswered.sent = false
		if unanswered.response == nil {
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
	h.renewalPending, h.confirmed = false, 0
	c.queueLocked(request{Op: opAdd, Entry: h.Entry}, nil)
}

// unsent returns the requests that have not been sent yet, and marks them as sent. The queued requests come first, in
// the order of their calls. They are followed by renewals for the deadlines that have changed.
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
	var renewals []renewal
	for _, h := range c.mu.held {
		if h.added && h.renewalPending {
			h.renewalPending = false
			renewals = append(renewals, renewal{h.ID, h.Deadline})
		}
	}
	for part := range slices.Chunk(renewals, renewalsPerRequest) {
		c.mu.seq++
		r := request{Seq: c.mu.seq, Op: opRenew, Renewals: part}
		c.mu.calls[r.Seq] = &call{request: r, sent: true}
		requests = append(requests, r)
	}
	return requests
}

// handleResponse updates the client's state from a response, and passes the response to the caller that waits for it.
func (c *Client) handleResponse(resp response) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.trouble = nil
	if resp.Trouble != "" {
		c.mu.trouble = errors.New(resp.Trouble)
	}
	for _, id := range resp.Lost {
		if h := c.mu.held[id]; h != nil && h.added {
			c.addAgainLocked(h)
		}
	}
	answered := c.mu.calls[resp.Seq]
	if answered == nil {
		return
	}
	delete(c.mu.calls, resp.Seq)
	switch {
	case answered.response != nil:
		answered.response <- resp
	case answered.Op == opRenew:
		for _, r := range answered.Renewals {
			if !slices.Contains(resp.Lost, r.ID) {
				c.confirmLocked(r.ID, r.Deadline)
			}
		}
	default:
		c.addedAgainLocked(answered.Entry, resp.err())
	}
}

func (c *Client) confirmLocked(id string, deadline time.Duration) {
	// If added is false, the entry's Add has not finished yet, and Add sets the confirmed deadline itself.
	if h := c.mu.held[id]; h != nil && h.added {
		h.confirmed = deadline
	}
}

// addedAgainLocked handles the response for an entry that addAgainLocked has sent again.
func (c *Client) addedAgainLocked(e Entry, err error) {
	if err == nil {
		c.confirmLocked(e.ID, e.Deadline)
		return
	}
	c.log.Warn("the fence refused an entry that it had before", "id", e.ID, "err", err)
	if errors.Is(err, ErrEnded) {
		delete(c.mu.held, e.ID) // The fence has ended the entry's processes, so there is nothing left to renew.
	} else if h := c.mu.held[e.ID]; h != nil {
		// The fence will report the entry as lost at the next renewal, and the client will then add it again.
		h.renewalPending = true
	}
}

// disconnected records why there is no connection. It reports whether the reason differs from the previous one.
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
		if unanswered.response != nil {
			unanswered.response <- response{Error: errClosed.Error()}
		}
	}
}
