package relay

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/store/images"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// ErrSaveBroken means that the agent could not be reached, or no longer runs the attempt whose files were to be saved.
var ErrSaveBroken = errors.New("the agent has not sent the files")

// Saves fetches the files of running tasks from their agents, as rpc.SavesServer describes. The errors of its methods
// and their readers are ErrSaveBroken, or a *task.Error with the agent's refusal. The end of ctx releases a reader.
type Saves struct {
	Relay *Relay
	Zstd  func() bool // reports whether the cluster can store layers that are compressed with zstd
}

// Changes returns what the task's live attempt has changed. The error is images.ErrUnchanged only with since.OnlyIfChanged.
func (s Saves) Changes(ctx context.Context, t *task.Task, since images.Since) (images.Changes, error) {
	client, request, err := s.to(t)
	if err != nil {
		return nil, err
	}
	request.SavedLayers, request.Room, request.Quota, request.OnlyIfChanged = since.Layers, since.Room, since.Quota, since.OnlyIfChanged
	call, err := client.Changes(ctx, request)
	if err != nil {
		return nil, saveError(err)
	}
	received, err := receiveChanges(call.Recv)
	if err != nil {
		return nil, err
	}
	return received, nil
}

// changes implements images.Changes.
type changes struct {
	io.Reader
	first, last *ecsv1.SavedPiece
}

func receiveChanges(receive func() (*ecsv1.SavedPiece, error)) (*changes, error) {
	first, err := receive()
	if err != nil {
		return nil, saveError(err)
	}
	if first.GetUnchanged() {
		return nil, images.ErrUnchanged
	}
	c := &changes{first: first}
	c.Reader = readPieces(func() (_ *ecsv1.SavedPiece, err error) {
		if c.Freeze() != 0 {
			return nil, io.EOF
		}
		c.last, err = receive()
		return c.last, err
	}, saveError)
	return c, nil
}

// Base implements images.Changes.
func (c *changes) Base() *ecsv1.SavedBase { return c.first.GetBase() }

// Freeze implements images.Changes.
func (c *changes) Freeze() int64 { return c.last.GetFreeze() }

// Layers implements images.Changes.
func (c *changes) Layers() []string { return c.last.GetLayers() }

// Describe returns the layers and the size of the image of the task's live attempt.
func (s Saves) Describe(ctx context.Context, t *task.Task) (*ecsv1.SavedBase, error) {
	client, request, err := s.to(t)
	if err != nil {
		return nil, err
	}
	base, err := client.Describe(ctx, request)
	if err != nil {
		return nil, saveError(err)
	}
	return base, nil
}

// Base returns the files of the image of the task's live attempt.
func (s Saves) Base(ctx context.Context, t *task.Task) (io.Reader, error) {
	client, request, err := s.to(t)
	if err != nil {
		return nil, err
	}
	call, err := client.Base(ctx, request)
	if err != nil {
		return nil, saveError(err)
	}
	return readPieces(call.Recv, saveError), nil
}

// Layer writes the layers [first, end) of that image as one, and returns the last message, which describes it. It also returns the errors of to.
func (s Saves) Layer(ctx context.Context, t *task.Task, first, end int, to io.Writer) (*ecsv1.LayerPiece, error) {
	client, request, err := s.to(t)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request.FromLayer, request.ToLayer = uint32(first), uint32(end)
	call, err := client.Layer(ctx, request)
	if err != nil {
		return nil, saveError(err)
	}
	for {
		piece, err := call.Recv()
		if err != nil {
			return nil, saveError(err)
		}
		if _, err := to.Write(piece.GetData()); err != nil || piece.GetDiffId() != "" {
			return piece, err
		}
	}
}

func (s Saves) to(t *task.Task) (rpc.SavesClient, *ecsv1.SaveRequest, error) {
	conn, live, err := s.Relay.toLive(t)
	if err != nil {
		return nil, nil, saveError(err)
	}
	return rpc.NewSavesClient(conn), &ecsv1.SaveRequest{Token: wire.FromAttemptID(live.AttemptID(t.ID)), Zstd: s.Zstd()}, nil
}

func saveError(err error) error {
	switch s := status.Convert(err); s.Code() {
	case codes.Unimplemented:
		return &task.Error{Code: task.CodeCannotCommit, Message: "the agent that runs the task is too old to save its files: an operator has to upgrade it"}
	case codes.FailedPrecondition, codes.Internal:
		return &task.Error{Code: task.CodeCannotCommit, Message: s.Message()}
	case codes.Aborted:
		return &task.Error{Code: task.CodeStale, Message: s.Message()}
	case codes.OutOfRange:
		return &task.Error{Code: task.CodeTooLarge, Message: s.Message()}
	case codes.ResourceExhausted:
		return &task.Error{Code: task.CodeBusy, Message: s.Message()}
	}
	return fmt.Errorf("%w: %w", ErrSaveBroken, err)
}
