package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"ecs/control/peer"
	"ecs/control/replica"
	"ecs/internal/gossip"
	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// removeWithin is how long a leaving node tries to get removed from Raft's configuration.
	removeWithin = 30 * time.Second
	removeRetry  = 250 * time.Millisecond
	// handOverWithin limits the transfer of leadership when a leader stops.
	handOverWithin = 5 * time.Second
)

var (
	errUnderWay = errors.New("the node is leaving or stopping already")
	errStopping = errors.New("the node stopped before it could leave; it is still a member")
)

// Departure shuts this node down gracefully. The node either stops and stays a member, or leaves the cluster for good. In both cases it
// drains first: its health check fails for a while, so that load balancers send their clients elsewhere.
type Departure struct {
	cfg       Config
	draining  atomic.Bool
	drainFrom atomic.Int64       // when the drain began, in Unix nanoseconds
	busy      atomic.Bool        // the node is leaving or stopping
	asked     chan *leaveRequest // has one slot
	done      chan struct{}      // closed by End

	// Await sets err and left. They may be read after done is closed.
	err  error // why a forced leave did not remove the node from Raft's configuration
	left bool  // the node is no longer a member
}

// leaveRequest is a request that this node leaves the cluster.
type leaveRequest struct {
	force     bool
	say       func(string)
	cancelled chan struct{} // closed when the node stays
	err       error         // why the node stays; set before cancelled is closed
}

// NewDeparture returns a Departure. Requests to leave are carried out while Await runs.
func NewDeparture(cfg Config) *Departure {
	return &Departure{cfg: cfg, asked: make(chan *leaveRequest, 1), done: make(chan struct{})}
}

// Await carries out requests to leave. It returns true when ctx has ended and the node has drained, or when the node has left; the caller
// then shuts down gracefully. It returns false if the context life ends first, which means that a component has failed.
func (d *Departure) Await(ctx, life context.Context) (orderly bool) {
	for {
		select {
		case <-ctx.Done():
			d.busy.Store(true)
			if d.alone() {
				d.cfg.Log.Info("not draining: there is no other control node for requests to go to")
			} else {
				d.drain(life)
			}
			return true
		case req := <-d.asked:
			if d.depart(life, req) {
				return true
			}
		case <-life.Done():
			return false
		}
	}
}

// End records that all parts of this node have stopped with err, and answers a waiting Leave. It
// returns the error with which the node ends, which is nil after an orderly stop or leave.
func (d *Departure) End(err error, toldToStop bool) error {
	defer close(d.done)
	switch {
	case errors.Is(err, context.Canceled) && (toldToStop || d.left):
		return nil
	case d.err != nil:
		return fmt.Errorf("leave: %w", d.err)
	}
	return err
}

// Left reports, after End, whether this node has left the cluster. Its log
// is then no longer needed.
func (d *Departure) Left() bool {
	return wait.IsClosed(d.done) && d.left
}

// Draining reports whether this node is about to stop.
func (d *Departure) Draining() bool { return d.draining.Load() }

// setDraining tells load balancers and other members whether this node is about to stop.
func (d *Departure) setDraining(on bool) {
	if was := d.draining.Swap(on); on && !was {
		d.drainFrom.Store(time.Now().UnixNano())
	}
	d.cfg.Gossip.Update(func(m *gossip.Member) { m.Draining = on })
}

// alone reports whether gossip shows no other control node.
func (d *Departure) alone() bool {
	return !slices.ContainsFunc(d.cfg.Gossip.Controls(), func(m gossip.Member) bool { return m.ID != d.cfg.Self.ID })
}

// drain announces that this node is about to stop, and waits until it has drained for DrainFor,
// so that others notice.
func (d *Departure) drain(ctx context.Context) {
	d.setDraining(true)
	rest := d.cfg.DrainFor - time.Since(time.Unix(0, d.drainFrom.Load()))
	d.cfg.Log.Info("draining", "for", max(rest, 0))
	_ = wait.Sleep(ctx, rest) // if ctx ends, the node stops anyway
}

// HandOver transfers leadership to another voter, if this node leads and there is one. Call it before the
// machine pauses, because followers would notice only after their election timeout.
func (d *Departure) HandOver(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	successor := func(v replica.Voter) bool { return v.Voter && v.ID != d.cfg.Self.ID }
	if d.cfg.Peers.Leads() && slices.ContainsFunc(d.cfg.Raft.Voters(), successor) {
		ctx, cancel := context.WithTimeout(ctx, handOverWithin)
		defer cancel()
		if err := d.cfg.Raft.TransferLeadership(ctx); err != nil {
			d.cfg.Log.Warn("can't transfer leadership", "err", err)
		}
	}
}

// Endangered is called with true when this machine will soon be switched off, and with false if
// that notice is withdrawn. The node hands over leadership at once and then fails its health check,
// so that clients go elsewhere. It stays a member and keeps serving requests, because the machine
// may come back with its data.
func (d *Departure) Endangered(ctx context.Context, on bool) {
	d.cfg.Audit.Note(ctx, "notice about this machine", slog.Bool("ends", on))
	if on {
		d.HandOver(ctx)
	}
	d.setDraining(on)
}

// Leave makes this node leave the cluster for good: its health check fails, it accepts
// requests for another DrainFor, transfers leadership, gives up its vote, finishes
// pending requests and leaves gossip. say is called with each step. Leave returns when
// the node has stopped, or when it stays a member after all.
//
// If the cluster would lose its majority, the request is refused and nothing happens. If the risk appears only after the drain, the node
// goes back into service. If force is set, the node leaves anyway.
func (d *Departure) Leave(ctx context.Context, force bool, say func(string)) error {
	d.cfg.Audit.Note(ctx, "leave requested on this machine", slog.Bool("force", force))
	if err := d.mayLeave(ctx); err != nil && !force {
		return err
	} else if err != nil {
		say("leaving by force, although the cluster would refuse it: " + err.Error())
	}
	req, ok := d.begin(force, say)
	if !ok {
		return errUnderWay
	}
	select {
	case <-req.cancelled:
		return req.err
	case <-d.done:
		return d.outcome()
	case <-ctx.Done():
		return ctx.Err() // the node still leaves
	}
}

// Go begins to leave at the leader's request, unless the node is leaving or stopping already.
func (d *Departure) Go() {
	d.cfg.Log.Info("asked to leave the cluster")
	d.begin(false, nil)
}

// begin queues a request. It returns false if the node is already leaving or stopping.
func (d *Departure) begin(force bool, say func(string)) (*leaveRequest, bool) {
	if d.busy.Swap(true) {
		return nil, false
	}
	if say == nil {
		say = func(string) {}
	}
	req := &leaveRequest{force: force, say: say, cancelled: make(chan struct{})}
	d.asked <- req
	return req, true
}

// cancel gives up a request to leave. The node stays a member, and another request may follow.
func (d *Departure) cancel(req *leaveRequest, why error) {
	req.err = why
	d.busy.Store(false)
	close(req.cancelled)
}

// outcome returns the result of a request that was not cancelled, after done is closed.
func (d *Departure) outcome() error {
	if d.err == nil && !d.left {
		return errStopping // the node stopped before it handled the request
	}
	return d.err
}

// depart leaves the cluster for good, and reports whether this node must end. If the
// cluster turns out to need the node, it continues as before. The node accepts requests
// until it is removed from the cluster.
func (d *Departure) depart(ctx context.Context, req *leaveRequest) (end bool) {
	req.say(fmt.Sprintf("the health check fails now; accepting requests for another %s", d.cfg.DrainFor))
	d.drain(ctx)
	err := d.leaveConfiguration(ctx, req)
	switch {
	case err == nil:
		d.left = true
		req.say("finishing pending requests and leaving gossip")
		return true
	case ctx.Err() != nil: // the node stops because of another error
		return true
	case req.force:
		d.err = err
		d.cfg.Log.Error("leaving, although the node is still in raft's configuration", "err", err)
		return true
	}
	d.setDraining(false)
	d.cfg.Log.Error("this node can't leave; it stays a member and continues", "err", err)
	d.cancel(req, fmt.Errorf("the node stays a member and continues: %w", err))
	return false
}

// mayLeave asks the leader whether this node may leave.
func (d *Departure) mayLeave(ctx context.Context) error {
	if !d.cfg.Raft.Admitted() {
		return nil
	}
	if d.cfg.Peers.Leads() {
		return checkRemovable(d.cfg.Raft, d.cfg.Directory, d.cfg.Self.ID)
	}
	_, err := askLeader(ctx, d.cfg.Peers, &ecsv1.LeaveRequest{Node: d.cfg.Self.ID, Check: true}, "ask the leader")
	return err
}

// leaveConfiguration removes this node from Raft's configuration. The leader checks again
// whether the cluster can do without it, because that may have changed during the drain.
func (d *Departure) leaveConfiguration(ctx context.Context, req *leaveRequest) error {
	if !d.cfg.Raft.Admitted() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, removeWithin)
	defer cancel()
	req.say("transferring leadership and vote")
	var last error
	for {
		err := d.tryLeaveConfiguration(ctx, req)
		if err == nil {
			return nil
		}
		// Retry refusals too: a new leader may not have heard from the other nodes yet. A
		// refusal is more useful to report than a call that timed out.
		var refusal *task.Error
		if errors.As(err, &refusal) || !errors.As(last, &refusal) {
			last = err
		}
		if err := wait.Either(ctx, removeRetry, d.cfg.Raft.LeaderChanged(), nil); err != nil {
			return fmt.Errorf("the node could not be removed from raft's configuration: %w", last)
		}
	}
}

func (d *Departure) tryLeaveConfiguration(ctx context.Context, req *leaveRequest) error {
	if err := d.promoteSuccessor(ctx, req); err != nil {
		return fmt.Errorf("give the vote to another node: %w", err)
	}
	d.HandOver(ctx)
	_, err := askLeader(ctx, d.cfg.Peers, &ecsv1.LeaveRequest{Node: d.cfg.Self.ID, Removal: true, Force: req.force}, "ask the leader")
	return err
}

// promoteSuccessor gives a vote to another node if this node has the only one. It chooses
// a node that has nearly all of the log, because the cluster can't commit anything until
// the new voter has caught up.
func (d *Departure) promoteSuccessor(ctx context.Context, req *leaveRequest) error {
	if !d.cfg.Peers.Leads() || d.successor() == nil {
		return nil // if there is no successor, checkRemovable refuses the removal
	}
	return d.cfg.Raft.Reconfigure(ctx, func(t *replica.Turn) error {
		successor := d.successor()
		if successor == nil {
			return nil
		}
		req.say("giving the vote to " + successor.ID)
		return t.Promote(successor.ID, successor.Addr)
	})
}

// successor returns the most up-to-date node without a vote, if this node has the only
// vote, or nil.
func (d *Departure) successor() (best *replica.Voter) {
	var match uint64
	for _, v := range d.cfg.Raft.Voters() {
		if v.ID == d.cfg.Self.ID {
			continue
		}
		if v.Voter {
			return nil
		}
		if c, ok := d.cfg.Raft.Contact(v.ID); ok && c.Heard < peer.AliveWithin && c.CaughtUp() && c.Match >= match {
			best, match = &v, c.Match
		}
	}
	return best
}
