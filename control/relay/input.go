package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Input is a connection to the standard input of one attempt. One goroutine may send
// while another waits in Taken.
type Input interface {
	// Give sends a piece of standard input and, with end, closes it after the piece.
	// offset is the position of the first byte in everything that the writer sends. Give
	// does not wait for the program; Taken reports when the program has read the piece.
	Give(offset int64, data []byte, end bool) error
	Resize(rows, cols uint16) error
	Signal(s syscall.Signal) error
	// Taken waits until the program has read the next piece and returns the offset after
	// it. After an error, such as ErrNoInput, this Input can't be used any more.
	Taken() (offset int64, ended bool, err error)
	Close()
}

var (
	// ErrNoInput means that the program's standard input is closed.
	ErrNoInput = errors.New("the program's standard input is closed")
	// ErrNotReady means that the agent does not know the attempt yet, or not any more.
	ErrNotReady = errors.New("the attempt is not on its node now")
	// ErrDiskFull means that the disk of the attempt's node is too full for its files now.
	ErrDiskFull = errors.New("the disk of the task's node has no space for the files now")
)

// Input opens a stream for input to the task's live attempt, on the connection that also
// transfers its output.
func (r *Relay) Input(ctx context.Context, t *task.Task, writer string) (Input, error) {
	conn, live, err := r.toLive(t)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	call, err := rpc.NewAttachClient(conn).Attach(ctx)
	if err == nil {
		err = call.Send(&ecsv1.AttachInput{Token: wire.FromAttemptID(live.AttemptID(t.ID)), Writer: writer})
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("attach to task %s: %w", t.ID, err)
	}
	return &input{call: call, cancel: cancel}, nil
}

// toLive returns the connection to the agent of a task's live attempt.
func (r *Relay) toLive(t *task.Task) (*grpc.ClientConn, *task.Attempt, error) {
	live := t.Live()
	if live == nil {
		return nil, nil, fmt.Errorf("reach task %s: the task is not running", t.ID)
	}
	agent := r.peers.Snapshot().Node(live.Node)
	if agent == nil || agent.OutputAddr == "" {
		return nil, nil, fmt.Errorf("reach task %s: the address of its node is unknown", t.ID)
	}
	conn, err := r.agents.To(agent.OutputAddr)
	if err != nil {
		return nil, nil, fmt.Errorf("dial the node of task %s at %s: %w", t.ID, agent.OutputAddr, err)
	}
	return conn, live, nil
}

// input is a stream to an agent.
type input struct {
	call   grpc.BidiStreamingClient[ecsv1.AttachInput, ecsv1.AttachAck]
	cancel context.CancelFunc
}

// Give sends a piece of standard input.
func (i *input) Give(offset int64, data []byte, end bool) error {
	return i.call.Send(&ecsv1.AttachInput{Kind: &ecsv1.AttachInput_Data{
		Data: &ecsv1.InputData{Offset: offset, Data: data, End: end}}})
}

// Resize sends the terminal's size.
func (i *input) Resize(rows, cols uint16) error {
	return i.call.Send(&ecsv1.AttachInput{Kind: &ecsv1.AttachInput_Resize{
		Resize: &ecsv1.WindowSize{Rows: uint32(rows), Cols: uint32(cols)}}})
}

// Signal sends a signal.
func (i *input) Signal(s syscall.Signal) error {
	return i.call.Send(&ecsv1.AttachInput{Kind: &ecsv1.AttachInput_Signal{Signal: int32(s)}})
}

// Taken waits for the agent's next acknowledgement.
func (i *input) Taken() (int64, bool, error) {
	ack, err := i.call.Recv()
	if status.Code(err) == codes.FailedPrecondition {
		return 0, false, fmt.Errorf("%w: %s", ErrNoInput, status.Convert(err).Message())
	}
	return ack.GetTaken(), ack.GetEnded(), err
}

// Close ends the stream. Taken then returns an error.
func (i *input) Close() { i.cancel() }

// filesPiece is how much of a tar one message to an agent carries. For a message above 32 KiB,
// gRPC takes a buffer of 1 MiB from its pool.
const filesPiece = 32<<10 - 64

// SendFiles sends a tar to the attempt that waits for it. It does not read the
// tar before the attempt is ready, and then no faster than the agent stores it. Errors that a caller
// can act on are *task.Error. Other errors, such as ErrNotReady and ErrDiskFull, may go away.
func (r *Relay) SendFiles(ctx context.Context, t *task.Task, tar io.Reader) error {
	return r.sendFiles(ctx, t, tar, false)
}

// OfferFiles is like SendFiles, but fails with task.CodeStale instead of replacing another sender. Agents of
// earlier releases replace that one all the same.
func (r *Relay) OfferFiles(ctx context.Context, t *task.Task, tar io.Reader) error {
	return r.sendFiles(ctx, t, tar, true)
}

// FilesUnavailable tells the live attempt of a task that the object store can't deliver its files now. The attempt then
// ends, unless a caller is sending the files or its agent is of an earlier release.
func (r *Relay) FilesUnavailable(ctx context.Context, t *task.Task) error {
	conn, live, err := r.toLive(t)
	if err != nil {
		return err
	}
	_, err = rpc.NewAttachClient(conn).FilesUnavailable(ctx, wire.FromAttemptID(live.AttemptID(t.ID)))
	return err
}

func (r *Relay) sendFiles(ctx context.Context, t *task.Task, tar io.Reader, yields bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // an incomplete tar must not look complete
	conn, live, err := r.toLive(t)
	if err != nil {
		return err
	}
	call, err := rpc.NewAttachClient(conn).SendFiles(ctx)
	if err == nil {
		err = call.Send(&ecsv1.FilesPiece{Token: wire.FromAttemptID(live.AttemptID(t.ID)), Yields: yields})
	}
	if err != nil {
		return fmt.Errorf("send the files of task %s: %w", t.ID, err)
	}
	ready, err := call.Header()
	for buf := make([]byte, filesPiece); err == nil && ready != nil; {
		n, ended := tar.Read(buf)
		if ended != nil && !errors.Is(ended, io.EOF) {
			return ended
		}
		if n > 0 {
			err = call.Send(&ecsv1.FilesPiece{Data: buf[:n]})
		}
		if ended != nil {
			break
		}
	}
	// After an error, the answer has the reason.
	_, err = call.CloseAndRecv()
	text := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.FailedPrecondition, codes.Aborted:
		return &task.Error{Code: task.CodeStale, Message: text}
	case codes.InvalidArgument:
		return &task.Error{Code: task.CodeBadRequest, Message: text}
	case codes.ResourceExhausted:
		return ErrDiskFull
	case codes.NotFound:
		return ErrNotReady
	}
	return fmt.Errorf("send the files of task %s: %w", t.ID, err)
}
