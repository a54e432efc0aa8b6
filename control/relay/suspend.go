package relay

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"ecs/control/store/images"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Suspension is a sandbox that its agent keeps frozen. Reading from it returns its changes, as Saves.Changes does.
type Suspension interface {
	images.Changes
	// Busy returns that field of ecsv1.SavedPiece, once everything has been read.
	Busy() bool
	// End asks the agent to end the attempt as task.Paused. After ErrSaveBroken it is not known whether it does.
	End() error
}

// Suspend freezes the task's live attempt, until Suspension.End is called or ctx ends. If unusedFor is positive, the
// suspension fails with task.CodeStale if the sandbox was used within that time, or as soon as it is used. Old agents ignore unusedFor.
func (s Saves) Suspend(ctx context.Context, t *task.Task, since images.Since, unusedFor time.Duration) (Suspension, error) {
	client, request, err := s.to(t)
	if err != nil {
		return nil, err
	}
	request.UnusedFor = int64(unusedFor)
	request.SavedLayers, request.Room, request.Quota = since.Layers, since.Room, since.Quota
	call, err := client.Suspend(ctx)
	if err != nil {
		return nil, saveError(err)
	}
	_ = call.Send(request) // if the stream has broken, receiving tells why
	changes, err := receiveChanges(call.Recv)
	if err != nil {
		return nil, err
	}
	return &suspension{changes, call}, nil
}

type suspension struct {
	*changes
	call grpc.BidiStreamingClient[ecsv1.SaveRequest, ecsv1.SavedPiece]
}

// Busy implements Suspension.
func (s *suspension) Busy() bool { return s.last.GetBusy() }

// End implements Suspension.
func (s *suspension) End() error {
	_ = s.call.Send(new(ecsv1.SaveRequest)) // if the stream has broken, receiving tells why
	if _, err := s.call.Recv(); !errors.Is(err, io.EOF) {
		return saveError(err)
	}
	return nil
}
