// Package relay carries data between callers and other nodes, without storing it in Raft's log.
// It fetches the output of tasks from agents or the object store, sends them input and files, lists their running
// containers, and searches the log lines of all nodes.
//
// The progress of an image's download is not replicated either. A control node asks the agent for it when somebody
// reads a task that is slow to start.
package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/peer"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// State is the replicated state as this node has it; see peer.Client.
type State interface {
	Snapshot() *state.Snapshot
	Sync(ctx context.Context) error
}

// Relay connects callers with the agent that runs their task or holds its output. Its methods
// may be called concurrently.
type Relay struct {
	peers   State
	agents  *peer.Pool
	objects *objects.Store
	log     *slog.Logger
}

// New returns a Relay. agents connects to the agents' output ports.
func New(peers State, agents *peer.Pool, store *objects.Store, log *slog.Logger) *Relay {
	return &Relay{peers: peers, agents: agents, objects: store, log: log}
}

// Output reads a stream of a task, or the tar archive of its output files. If the
// replicated state contains the requested range, it is read from there, and otherwise
// from the object store or the agent that has it. With follow it returns when the stream of the live attempt
// ends.
func (r *Relay) Output(ctx context.Context, t *task.Task, stream string, offset, limit int64, follow bool, send func(Chunk) error) error {
	if t.Result != nil {
		kept := t.Result.Stream(stream)
		if inHead(kept, offset, limit) {
			return send(fromHead(kept, offset, limit))
		}
		return r.readFinished(ctx, t, &ecsv1.OutputRequest{Stream: stream, Offset: offset, Limit: limit}, send)
	}
	return r.readLive(ctx, t, &ecsv1.OutputRequest{Stream: stream, Offset: offset, Limit: limit, Follow: follow}, send)
}

// Attached is Output with follow for an attached caller. It also reads output beyond the part
// that is kept, for as long as the agent still has it.
func (r *Relay) Attached(ctx context.Context, t *task.Task, stream string, offset int64, send func(Chunk) error) error {
	q := &ecsv1.OutputRequest{Stream: stream, Offset: offset, Follow: true, Attached: true}
	if t.Result == nil {
		return r.readLive(ctx, t, q, send)
	}
	st := t.Result.Stream(stream)
	if offset >= st.Bytes || !st.Truncated || t.Result.OutputAddr == "" {
		return r.Output(ctx, t, stream, offset, 0, false, send)
	}
	if offset < st.Kept && (inHead(st, offset, 0) || st.Stored != "") { // the agent sends only what follows the kept part
		err := r.Output(ctx, t, stream, offset, 0, false, func(c Chunk) error {
			c.End = false
			return send(c)
		})
		if err != nil {
			return err
		}
		q.Offset = st.Kept
	}
	return r.readFinished(ctx, t, q, send)
}

// readLive reads from the agent of the live attempt.
func (r *Relay) readLive(ctx context.Context, t *task.Task, q *ecsv1.OutputRequest, send func(Chunk) error) error {
	live := t.Live()
	if live == nil {
		return nil // no attempt has started
	}
	agent := r.peers.Snapshot().Node(live.Node)
	if agent == nil || agent.OutputAddr == "" {
		return outputLost(t, "the address of its node is unknown")
	}
	return r.unreachable(t, r.fetch(ctx, t, agent.OutputAddr, live.AttemptID(t.ID), q, send))
}

// maxResumes is how often one read of a finished task continues after a failure.
const maxResumes = 4

// readFinished reads a finished task's output from the object store or the node that holds it. If
// that node fails and the output has moved, it continues at the new place. If a read fails in the middle of
// the stream, it asks the same node again, because the caller may have begun its answer.
func (r *Relay) readFinished(ctx context.Context, t *task.Task, q *ecsv1.OutputRequest, send func(Chunk) error) error {
	if now := r.current(t); now != nil {
		t = now
	}
	offset, limit, sendFailed := q.GetOffset(), q.GetLimit(), false
	next := offset
	forward := func(c Chunk) error {
		if err := send(c); err != nil {
			sendFailed = true
			return err
		}
		next = c.Offset + int64(len(c.Data))
		return nil
	}
	for resumed := 0; ; resumed++ {
		q.Offset = next
		if limit > 0 {
			q.Limit = limit - (next - offset)
		}
		switch st := t.Result.Stream(q.GetStream()); {
		case st.Stored != "" && next < st.Kept:
			return r.readStored(ctx, t, q.GetStream(), next, q.GetLimit(), send)
		case t.Result.OutputAddr == "" && t.IsEarlier():
			return outputLost(t, "the node that ran this attempt has not kept it")
		case t.Result.OutputAddr == "":
			return outputLost(t, cmp.Or(t.Result.NotStored, "the node that ran it is gone"))
		}
		attempt := task.AttemptID{Task: t.ID, Attempt: t.Result.Attempt}
		if n := len(t.Attempts); n > 0 {
			attempt = t.Attempts[n-1].AttemptID(t.ID)
		}
		err := r.fetch(ctx, t, r.holderAddr(t.Result), attempt, q, forward)
		if err == nil || sendFailed || ctx.Err() != nil || resumed == maxResumes || limit > 0 && next-offset >= limit {
			return r.unreachable(t, err)
		}
		if moved := r.movedSince(ctx, t); moved != nil {
			t = moved
		} else if err = r.unreachable(t, err); next == 0 || errors.Is(err, &task.Error{Code: task.CodeOutputLost}) {
			return err
		}
	}
}

// current returns the newest record of the output that t describes, or nil.
func (r *Relay) current(t *task.Task) *task.Task {
	return r.peers.Snapshot().Task(t.ID).OutputOf(t.Result.Attempt)
}

// holderAddr returns the current address of the node that holds a finished task's output.
// It may differ from the address in the result.
func (r *Relay) holderAddr(result *task.Result) string {
	if n := r.peers.Snapshot().Node(result.Holder()); n != nil && n.OutputAddr != "" {
		return n.OutputAddr
	}
	return result.OutputAddr
}

// movedSince returns the current task if its output has moved, or nil. This node's state
// may be outdated, so it is updated before the function returns nil.
func (r *Relay) movedSince(ctx context.Context, t *task.Task) *task.Task {
	for synced := false; ; synced = true {
		if now := r.current(t); now != nil && moved(t.Result, now.Result) {
			return now
		}
		if synced || r.peers.Sync(ctx) != nil {
			return nil // the caller reports its own error
		}
	}
}

func moved(before, now *task.Result) bool {
	return now.OutputAddr != before.OutputAddr || len(now.OnlyOnAgent()) != len(before.OnlyOnAgent())
}

// inHead reports whether the replicated state contains the whole range.
func inHead(st *task.Stream, offset, limit int64) bool {
	head := int64(len(st.Head))
	return head == st.Kept || offset >= st.Kept || (limit > 0 && offset+limit <= head)
}

func fromHead(st *task.Stream, offset, limit int64) Chunk {
	offset = min(offset, int64(len(st.Head)))
	data := st.Head[offset:]
	if limit > 0 && int64(len(data)) > limit {
		data = data[:limit]
	}
	return Chunk{Offset: offset, Data: data, End: true, Truncated: st.Truncated, Bytes: st.Bytes}
}

func (r *Relay) fetch(ctx context.Context, t *task.Task, addr string, attempt task.AttemptID, q *ecsv1.OutputRequest, send func(Chunk) error) error {
	conn, err := r.agents.To(addr)
	if err != nil {
		return fmt.Errorf("dial the output of task %s at %s: %w", t.ID, addr, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream when send fails
	q.Token = wire.FromAttemptID(attempt)
	chunks, err := rpc.NewOutputClient(conn).Read(ctx, q)
	if err != nil {
		return &fetchError{err}
	}
	for {
		c, err := chunks.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return &fetchError{err}
		}
		if err := send(Chunk{Offset: c.GetOffset(), Data: c.GetData(), End: c.GetEnd(),
			Truncated: c.GetTruncated(), Bytes: c.GetBytes()}); err != nil {
			return err
		}
	}
}

// fetchError is an error of the node with the output, or of the connection to it.
type fetchError struct{ error }

func (e *fetchError) Unwrap() error { return e.error }

// unreachable distinguishes output that is lost or damaged from output that can't be read at the
// moment. It returns other errors unchanged.
func (r *Relay) unreachable(t *task.Task, err error) error {
	var failed *fetchError
	if !errors.As(err, &failed) {
		return err
	}
	if status.Code(failed.error) == codes.NotFound {
		return outputLost(t, "its node no longer has it")
	}
	if status.Code(failed.error) == codes.DataLoss {
		return &Damaged{Task: t.ID, Node: r.holderName(t)}
	}
	if t.Result != nil {
		if n := r.peers.Snapshot().Node(t.Result.Holder()); n == nil || n.Status == task.Lost || n.Status == task.Left {
			return outputLost(t, "its node is gone")
		}
	}
	return fmt.Errorf("read output of task %s from its node: %w", t.ID, failed.error)
}

// holderName returns the name of the node that has a task's output, or its ID if it is unknown.
func (r *Relay) holderName(t *task.Task) string {
	var id task.NodeID
	if t.Result != nil {
		id = t.Result.Holder()
	} else {
		id = t.Live().Node
	}
	if n := r.peers.Snapshot().Node(id); n != nil {
		return n.Name
	}
	return string(id)
}

func outputLost(t *task.Task, why string) error {
	return &task.Error{Code: task.CodeOutputLost, Message: fmt.Sprintf("output of task %s: %s", t.ID, why)}
}

// Chunk is a part of a stream.
type Chunk struct {
	Offset    int64
	Data      []byte // valid until send returns
	End       bool   // this is the last chunk of the stream
	Truncated bool
	Bytes     int64 // how many bytes the program wrote; set with End
}

// Damaged is the error for output that its node has found damaged. It counts as lost, because no
// other node has a copy.
type Damaged struct {
	Task task.ID
	Node string // its name
}

// Error implements error.
func (d *Damaged) Error() string {
	return fmt.Sprintf("output of task %s is damaged on node %s; the log of its agent names the file", d.Task, d.Node)
}

// Unwrap returns the *task.Error with CodeOutputLost.
func (d *Damaged) Unwrap() error { return &task.Error{Code: task.CodeOutputLost, Message: d.Error()} }
