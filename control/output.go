package control

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/api"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	papi "ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Output reads a stream of a task, or the tar archive of its output files. If the
// replicated state contains the requested range, it is read from there, and otherwise
// from the agent that has it. With follow it returns when the stream of the live attempt
// ends.
func (s *Server) Output(ctx context.Context, t *task.Task, stream string, offset, limit int64, follow bool, send func(api.OutputChunk) error) error {
	if t.Result != nil {
		kept := streamOf(t.Result, stream)
		if inHead(kept, offset, limit) {
			return send(fromHead(kept, offset, limit))
		}
		return s.readFinished(ctx, t, &ecsv1.OutputRequest{Stream: stream, Offset: offset, Limit: limit}, send)
	}
	return s.readLive(ctx, t, &ecsv1.OutputRequest{Stream: stream, Offset: offset, Limit: limit, Follow: follow}, send)
}

// Attached reads a stream like Output with follow, but also what is not kept, as long as the
// agent still passes that on.
func (s *Server) Attached(ctx context.Context, t *task.Task, stream string, offset int64, send func(api.OutputChunk) error) error {
	q := &ecsv1.OutputRequest{Stream: stream, Offset: offset, Follow: true, Attached: true}
	if t.Result == nil {
		return s.readLive(ctx, t, q, send)
	}
	st := streamOf(t.Result, stream)
	if offset >= st.Bytes || !st.Truncated || t.Result.OutputAddr == "" {
		return s.Output(ctx, t, stream, offset, 0, false, send)
	}
	if offset < st.Kept && inHead(st, offset, 0) { // whatever the agent still has
		c := fromHead(st, offset, 0)
		c.End = false
		if err := send(c); err != nil {
			return err
		}
		q.Offset = st.Kept
	}
	return s.readFinished(ctx, t, q, send)
}

// readLive reads from the agent of the live attempt.
func (s *Server) readLive(ctx context.Context, t *task.Task, q *ecsv1.OutputRequest, send func(api.OutputChunk) error) error {
	live := t.Live()
	if live == nil {
		return nil // no attempt has started
	}
	node := s.store.Snapshot().Node(live.Node)
	if node == nil || node.OutputAddr == "" {
		return outputLost(t, "the address of its node is unknown")
	}
	return s.unreachable(t, s.fetch(ctx, t, node.OutputAddr, live.AttemptID(t.ID), q, send))
}

// maxMoves is how often one read follows output that moves to another node.
const maxMoves = 4

// readFinished reads a finished task's output from the node that holds it. If that fails
// and the output has moved to another node, it continues there.
func (s *Server) readFinished(ctx context.Context, t *task.Task, q *ecsv1.OutputRequest, send func(api.OutputChunk) error) error {
	if now := s.store.Snapshot().Task(t.ID); now != nil {
		t = now
	}
	offset, limit, sendFailed := q.GetOffset(), q.GetLimit(), false
	next := offset
	forward := func(c api.OutputChunk) error {
		if err := send(c); err != nil {
			sendFailed = true
			return err
		}
		next = c.Offset + int64(len(c.Data))
		return nil
	}
	for moves := 0; ; moves++ {
		if t.Result.OutputAddr == "" {
			return outputLost(t, "the node that ran it is gone")
		}
		tok := task.AttemptID{Task: t.ID, Attempt: t.Result.Attempt}
		if n := len(t.Attempts); n > 0 {
			tok = t.Attempts[n-1].AttemptID(t.ID)
		}
		q.Offset = next
		if limit > 0 {
			q.Limit = limit - (next - offset)
		}
		err := s.fetch(ctx, t, s.holderAddr(t.Result), tok, q, forward)
		if err == nil || sendFailed || ctx.Err() != nil || moves == maxMoves || limit > 0 && next-offset >= limit {
			return s.unreachable(t, err)
		}
		moved := s.movedSince(ctx, t)
		if moved == nil {
			return s.unreachable(t, err)
		}
		t = moved
	}
}

// holderAddr returns the current address of the node that holds a finished task's output.
// It may differ from the address in the result.
func (s *Server) holderAddr(r *task.Result) string {
	if n := s.store.Snapshot().Node(r.Holder()); n != nil && n.OutputAddr != "" {
		return n.OutputAddr
	}
	return r.OutputAddr
}

// movedSince returns the current task if its output has moved, or nil. This node's state
// may be outdated, so it is updated before the function returns nil.
func (s *Server) movedSince(ctx context.Context, t *task.Task) *task.Task {
	for synced := false; ; synced = true {
		if now := s.store.Snapshot().Task(t.ID); now != nil && now.Result.OutputAddr != t.Result.OutputAddr {
			return now
		}
		if synced || s.Sync(ctx) != nil {
			return nil // the caller reports its own error
		}
	}
}

func streamOf(r *task.Result, name string) *task.Stream {
	switch {
	case name == "stderr":
		return &r.Stderr
	case name == papi.OutputsTar:
		return r.Outputs.Stream()
	}
	return &r.Stdout
}

// inHead reports whether the replicated state contains the whole range.
func inHead(st *task.Stream, offset, limit int64) bool {
	head := int64(len(st.Head))
	return head == st.Kept || offset >= st.Kept || (limit > 0 && offset+limit <= head)
}

func fromHead(st *task.Stream, offset, limit int64) api.OutputChunk {
	offset = min(offset, int64(len(st.Head)))
	data := st.Head[offset:]
	if limit > 0 && int64(len(data)) > limit {
		data = data[:limit]
	}
	return api.OutputChunk{Offset: offset, Data: data, End: true, Truncated: st.Truncated, Bytes: st.Bytes}
}

func (s *Server) fetch(ctx context.Context, t *task.Task, addr string, tok task.AttemptID, q *ecsv1.OutputRequest, send func(api.OutputChunk) error) error {
	conn, err := s.outputs.to(addr)
	if err != nil {
		return fmt.Errorf("dial the output of task %s at %s: %w", t.ID, addr, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream when send fails
	q.Token = wire.FromAttemptID(tok)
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
		if err := send(api.OutputChunk{Offset: c.GetOffset(), Data: c.GetData(), End: c.GetEnd(),
			Truncated: c.GetTruncated(), Bytes: c.GetBytes()}); err != nil {
			return err
		}
	}
}

// fetchError is an error of the node with the output, or of the connection to it.
type fetchError struct{ error }

func (e *fetchError) Unwrap() error { return e.error }

// unreachable distinguishes output that is lost from output that can't be read at the
// moment. It returns other errors unchanged.
func (s *Server) unreachable(t *task.Task, err error) error {
	var failed *fetchError
	if !errors.As(err, &failed) {
		return err
	}
	if status.Code(failed.error) == codes.NotFound {
		return outputLost(t, "its node no longer has it")
	}
	if t.Result != nil {
		if n := s.store.Snapshot().Node(t.Result.Holder()); n == nil || n.Status == task.Lost || n.Status == task.Left {
			return outputLost(t, "its node is gone")
		}
	}
	return fmt.Errorf("read output of task %s from its node: %w", t.ID, failed.error)
}

func outputLost(t *task.Task, why string) error {
	return &task.Error{Code: task.CodeOutputLost, Message: fmt.Sprintf("output of task %s: %s", t.ID, why)}
}
