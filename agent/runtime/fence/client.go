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

// Client is the agent's connection to the fence, the separate process that kills containers at their deadlines. It is
// safe for concurrent use. A nil Client means that there is no fence: Kill then returns ErrNone, and all other methods
// succeed without an effect.
type Client struct {
	path string
	log  *slog.Logger
	wake chan struct{} // wake tells the sending goroutine that there is something to send. It has a buffer of one.

	mu struct {
		sync.Mutex
		seq     uint64
		entries map[string]*clientEntry
		calls   map[uint64]*call // calls holds the requests that have no response yet, by request.Seq.
		trouble error            // trouble says why the fence process is unhealthy, or is nil if it works.
		closed  bool             // closed is set when Run has ended. All calls then fail.
	}
}

var errClosed = errors.New("the agent is shutting down")

// clientEntry is the client's copy of an Entry that was passed to Add. The client keeps the copy until the entry is
// removed, so that it can resend the entry if the fence process loses it.
type clientEntry struct {
	Entry
	// accepted means that the fence process has responded to Add with success. Only accepted entries are resent after a
	// reconnection.
	accepted bool
	// renewalPending means that the entry has a new deadline that has not been sent yet.
	renewalPending bool
	// confirmed is the latest deadline that the fence process has confirmed. It is 0 if no deadline has been confirmed
	// since the last reconnection.
	confirmed time.Duration
}

// call is a request to the fence process that has no response yet.
type call struct {
	request
	sent bool
	// response is the channel on which the caller waits for the result. Its capacity is 1. It is nil if no caller
	// waits.
	response chan response
}

// New makes a Client for the fence process that listens on the unix socket at path. The Client does not connect until
// Run is called.
func New(path string, log *slog.Logger) *Client {
	c := &Client{path: path, log: log, wake: make(chan struct{}, 1)}
	c.mu.entries = make(map[string]*clientEntry)
	c.mu.calls = make(map[uint64]*call)
	c.mu.trouble = errors.New("not connected yet")
	return c
}

// Add asks the fence process to kill the processes in e.Cgroup at e.Deadline. If Add returns nil, the fence has
// confirmed the entry, and keeps it even if the agent or the fence restarts. If there is no connection, Add waits for
// one until ctx ends.
//
// If the fence already has an entry with this id, Add only changes that entry's deadline. Add returns ErrEnded if the
// entry's deadline has already passed or its processes were killed.
func (c *Client) Add(ctx context.Context, e Entry) error {
	if c == nil {
		return nil
	}
	if err := e.check(); err != nil {
		return fmt.Errorf("add %s to the fence: %w", e.ID, err)
	}
	c.mu.Lock()
	entry := &clientEntry{Entry: e}
	c.mu.entries[e.ID] = entry
	c.mu.Unlock()
	_, err := c.call(ctx, request{Op: opAdd, Entry: e})

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		if c.mu.entries[e.ID] == entry {
			delete(c.mu.entries, e.ID)
		}
		return fmt.Errorf("add %s to the fence: %w", e.ID, err)
	}
	entry.accepted, entry.confirmed = true, e.Deadline
	// If Renew was called while Add waited for the response, the new deadline has to be sent too.
	entry.renewalPending = entry.Deadline != e.Deadline
	if entry.renewalPending {
		wait.Notify(c.wake)
	}
	return nil
}

// ConfirmedDeadline returns the last deadline that the fence process has confirmed for a container. It returns 0 if the
// id is unknown, the fence is unhealthy, or the fence has not confirmed the deadline since the client reconnected.
func (c *Client) ConfirmedDeadline(id string) time.Duration {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.mu.entries[id]; entry != nil && c.mu.trouble == nil {
		return entry.confirmed
	}
	return 0
}

// Renew postpones the deadline at which the fence process kills a container. It never blocks, and it ignores an unknown
// id.
//
// The new deadline is normally sent with the next request or ping, within a second. It is sent at once if the last
// confirmed deadline is less than 3 s away (urgentWithin). If there is no connection, it is sent after the client has
// reconnected.
func (c *Client) Renew(id string, deadline time.Duration) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.mu.entries[id]; entry != nil && deadline > entry.Deadline {
		entry.Deadline, entry.renewalPending = deadline, true
		if entry.confirmed < Boottime()+urgentWithin {
			wait.Notify(c.wake)
		}
	}
}

// Remove tells the fence process to stop watching a container whose program has ended. It is idempotent. After the
// call, the client neither renews the container's entry nor adds it again, even if ctx ends before the fence has
// confirmed the removal.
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

// Kill asks the fence process to kill a container's processes at once, without waiting for the deadline. A nil error
// means that no process is left. If ctx ends, Kill stops waiting, but the fence continues to kill the processes.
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

// List returns all containers that the fence process watches, including those that the agent added before it restarted.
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

// Healthy returns nil if the fence process responds and reports no problem. Otherwise it returns an error that
// describes the problem in words meant for an operator.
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
	delete(c.mu.entries, id)
}

// resume prepares for a new connection to the fence process. It queues each unanswered request again if a caller still
// waits for the response. It also resends the entry of every container that the fence has already agreed to watch,
// because the fence process may have restarted and lost these entries.
func (c *Client) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for seq, unanswered := range c.mu.calls {
		unanswered.sent = false
		if unanswered.response == nil {
			delete(c.mu.calls, seq)
		}
	}
	for _, entry := range c.mu.entries {
		if entry.accepted {
			c.resendLocked(entry)
		}
	}
	wait.Notify(c.wake)
}

func (c *Client) resendLocked(entry *clientEntry) {
	entry.renewalPending, entry.confirmed = false, 0
	c.queueLocked(request{Op: opAdd, Entry: entry.Entry}, nil)
}

// takeUnsent returns the requests that have not been sent yet, and marks them as sent. The queued requests come first,
// oldest first. After them come opRenew requests, which takeUnsent creates for the deadlines that have been extended
// but not sent yet.
func (c *Client) takeUnsent() (requests []request) {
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
	for _, entry := range c.mu.entries {
		if entry.accepted && entry.renewalPending {
			entry.renewalPending = false
			renewals = append(renewals, renewal{entry.ID, entry.Deadline})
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
		if entry := c.mu.entries[id]; entry != nil && entry.accepted {
			c.resendLocked(entry)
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
		c.handleResendResultLocked(answered.Entry, resp.err())
	}
}

func (c *Client) confirmLocked(id string, deadline time.Duration) {
	// entry.accepted is false while Client.Add is still waiting for the fence's response. Such an entry is skipped,
	// because Add sets entry.confirmed itself when the response arrives.
	if entry := c.mu.entries[id]; entry != nil && entry.accepted {
		entry.confirmed = deadline
	}
}

// handleResendResultLocked handles the response to an entry that resendLocked has sent, for example after a
// reconnection. err is the error in that response.
func (c *Client) handleResendResultLocked(e Entry, err error) {
	if err == nil {
		c.confirmLocked(e.ID, e.Deadline)
		return
	}
	c.log.Warn("the fence refused an entry that it had before", "id", e.ID, "err", err)
	if errors.Is(err, ErrEnded) {
		// The entry's deadline has passed or its processes were killed, so there is nothing left to renew.
		delete(c.mu.entries, e.ID)
	} else if entry := c.mu.entries[e.ID]; entry != nil {
		// The fence has refused the entry for another reason, so retry it, but not immediately. Setting renewalPending
		// causes a later retry:
		//  1. The client's next renewal request includes this entry.
		//  2. The fence does not have the entry, so its response lists the entry's ID as lost.
		//  3. handleResponse resends every entry that is listed as lost.
		entry.renewalPending = true
	}
}

// setDisconnected marks the fence as unhealthy, with err as the reason why there is no connection. It reports whether
// the reason differs from the previous one.
func (c *Client) setDisconnected(err error) (isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isNew = c.mu.trouble == nil || c.mu.trouble.Error() != err.Error()
	c.mu.trouble = err
	return isNew
}

// failCalls makes every waiting call, and every future call, return an error.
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
