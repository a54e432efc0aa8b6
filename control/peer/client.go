// Package peer lets every control node commit commands and read the replicated state through
// the leader. It owns both ends of the gRPC service Peers, the connections to other nodes, and
// the directory of control nodes. Other packages decide how to answer the calls about
// membership, upgrades and placement; see Handlers.
package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// commitTimeout is how long a write waits for a leader that accepts it. It is longer
	// than an election, so that callers do not notice one.
	commitTimeout = 10 * time.Second
	// leaderRetry is the time between attempts to reach the leader. The election of a
	// new leader ends the pause early.
	leaderRetry = 250 * time.Millisecond
)

var (
	// ErrNoLeader means that no leader was reached, so that nothing was written.
	ErrNoLeader = &task.Error{Code: task.CodeNoLeader,
		Message: "the cluster has no leader at the moment, and nothing was written; try again"}
	errUnknown = &task.Error{Code: task.CodeUnknown,
		Message: "it is unknown whether the request was carried out; repeat it with the same Idempotency-Key"}
)

// Client commits commands and reads the replicated state, whether or not this node leads. Its
// methods may be called concurrently.
type Client struct {
	raft      *replica.Node
	store     *state.Store
	directory *Directory
	pool      *Pool // connections to other control nodes
	log       *slog.Logger
	forwarder *forwarder
	synced    chan struct{} // closed when the state is up to date for the first time
}

// NewClient returns a Client. It can forward commands only while Run runs.
func NewClient(raft *replica.Node, store *state.Store, directory *Directory, pool *Pool, log *slog.Logger) *Client {
	c := &Client{raft: raft, store: store, directory: directory, pool: pool, log: log, synced: make(chan struct{})}
	c.forwarder = newForwarder(c.forwardToLeader)
	return c
}

// Run forwards commands to the leader until ctx ends.
func (c *Client) Run(ctx context.Context) error { return c.forwarder.run(ctx) }

// Leads reports whether this node is the leader.
func (c *Client) Leads() bool {
	_, leading, _ := c.raft.Leadership()
	return leading
}

// Decision is the result of a committed command.
type Decision struct {
	state.Outcome
	Local bool // this node proposed the command itself, and so has applied it
	// taskID names the command's task if the leader's answer does not contain it.
	taskID task.ID
}

// Propose commits a command for the leader's own loops: it neither forwards nor retries. what
// describes the command in errors. A refusal by the state is in the outcome.
func (c *Client) Propose(ctx context.Context, cmd state.Command, what string) (state.Outcome, error) {
	out, err := c.raft.Propose(ctx, cmd)
	if err != nil {
		return out, fmt.Errorf("%s: %w", what, err)
	}
	return out, nil
}

// Change commits a command like Commit, and then waits until this node has applied it.
func (c *Client) Change(ctx context.Context, cmd state.Command, what string) error {
	d, err := c.Commit(ctx, cmd, what)
	if err != nil {
		return err
	}
	return c.Applied(ctx, d)
}

// Commit commits a command, on this node if it leads, and otherwise through the leader. It
// retries until there is a result, also when the leader changes, so the command must be
// idempotent. If the state refuses the command, the error is that *task.Error. Other errors
// begin with what.
func (c *Client) Commit(ctx context.Context, cmd state.Command, what string) (Decision, error) {
	d, err := c.retry(ctx, cmd)
	if err != nil {
		return d, fmt.Errorf("%s: %w", what, err)
	}
	return d, d.Err
}

// retry tries a command until it has a result, for at most commitTimeout.
func (c *Client) retry(ctx context.Context, cmd state.Command) (Decision, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	last := error(ErrNoLeader)
	for {
		elected, seen := c.raft.LeaderChanged(), c.directory.gossip.ControlsChanged()
		d, err := c.try(ctx, cmd)
		var refusal *task.Error
		switch {
		case err == nil:
			return d, nil
		case errors.Is(err, ErrNoLeader):
		case errors.As(err, &refusal) && refusal.Code == task.CodeTooLarge:
			return Decision{}, refusal
		default:
			last = errUnknown
			c.log.Debug("retrying a write with an unknown result", "err", err)
		}
		if wait.Either(ctx, leaderRetry, elected, seen) != nil {
			return Decision{}, last
		}
	}
}

// try commits a command here, or forwards it once. ErrNoLeader means that nothing was
// written.
func (c *Client) try(ctx context.Context, cmd state.Command) (Decision, error) {
	if c.Leads() {
		out, err := c.raft.Propose(ctx, cmd)
		if errors.Is(err, replica.ErrNotLeader) {
			return Decision{}, ErrNoLeader
		}
		if errors.Is(err, replica.ErrTooBig) {
			return Decision{}, tooLarge(err)
		}
		return Decision{Outcome: out, Local: true}, err
	}
	d, err := c.forwarder.forward(ctx, cmd)
	if err != nil {
		return Decision{}, err
	}
	return c.withTask(ctx, d)
}

// tooLarge is the error for a command that is too large for a log entry.
func tooLarge(err error) *task.Error {
	return &task.Error{Code: task.CodeTooLarge, Message: err.Error()}
}

// withTask adds the task to a decision that has only its ID, from this node's own state.
// The leader's answers do not contain existing tasks, because those can be very large.
func (c *Client) withTask(ctx context.Context, d Decision) (Decision, error) {
	if d.taskID == "" || d.Err != nil {
		return d, nil
	}
	// The command was committed, so an error here must not make the caller repeat it.
	if err := c.Applied(ctx, d); err != nil {
		d.Err = errUnknown
	} else if d.Task = c.store.Snapshot().Task(d.taskID); d.Task == nil {
		d.Err = &task.Error{Code: task.CodeNotFound, Message: fmt.Sprintf("task %s has finished and was removed in the meantime", d.taskID)}
	}
	return d, nil
}

// Applied waits until this node has applied a decision.
func (c *Client) Applied(ctx context.Context, d Decision) error {
	if d.Local {
		return nil
	}
	return c.CatchUp(ctx, d.Index)
}

// SyncTimeout is how long a read waits until this node is up to date.
const SyncTimeout = 5 * time.Second

// Snapshot returns this node's current replicated state.
func (c *Client) Snapshot() *state.Snapshot { return c.store.Snapshot() }

// CatchUp waits until this node has applied the log up to index.
func (c *Client) CatchUp(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, SyncTimeout)
	defer cancel()
	return c.raft.WaitApplied(ctx, index)
}

// Sync waits until this node has applied everything that was committed before the call. It
// retries until a leader answers, so that reads, like writes, succeed after an election.
func (c *Client) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, SyncTimeout)
	defer cancel()
	for {
		elected := c.raft.LeaderChanged()
		index, err := c.readIndex(ctx)
		if err == nil {
			if err := c.raft.WaitApplied(ctx, index); err != nil {
				return fmt.Errorf("catch up to index %d: %w", index, err)
			}
			return nil
		}
		if ended := wait.Either(ctx, leaderRetry, elected, nil); errors.Is(ended, context.Canceled) {
			return fmt.Errorf("%w: %w", ended, err) // gRPC's error does not wrap the context's
		} else if ended != nil {
			return err
		}
	}
}

func (c *Client) readIndex(ctx context.Context) (uint64, error) {
	if c.Leads() {
		return c.raft.ReadIndex(ctx)
	}
	leader, _ := c.raft.Leader()
	ctx, stop := c.withLeader(ctx, leader)
	defer stop()
	answer, err := AskLeader(ctx, c, rpc.PeersClient.ReadIndex, &ecsv1.ReadIndexRequest{}, "ask the leader for its commit index")
	return answer.GetIndex(), err
}

// FirstSync returns when this node is up to date for the first time. Call it once.
func (c *Client) FirstSync(ctx context.Context) error {
	if err := wait.Signal(ctx, c.raft.Ready()); err != nil {
		return err
	}
	for {
		elected := c.raft.LeaderChanged()
		if c.Sync(ctx) == nil {
			close(c.synced)
			return nil
		}
		if err := wait.Either(ctx, leaderRetry, elected, nil); err != nil {
			return err
		}
	}
}

// Synced returns a channel that is closed when FirstSync has succeeded.
func (c *Client) Synced() <-chan struct{} { return c.synced }

// CaughtUp reports whether this node has been up to date at least once since it started.
// Before that its state may be old or empty.
func (c *Client) CaughtUp() bool {
	return wait.IsClosed(c.synced)
}
