package server

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"ecs/agent/files"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// SendFiles receives an attempt's input files as a tar archive. It returns the same status codes as
// AttachServer.Attach, and also these:
//
//	FailedPrecondition  the attempt is not waiting for files
//	InvalidArgument     the archive is damaged or too big, or has a forbidden entry
//	ResourceExhausted   the disk has no space for the files
//	Aborted             another request is sending the files now
func (s *AttachServer) SendFiles(stream grpc.ClientStreamingServer[ecsv1.FilesPiece, ecsv1.FilesStored]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	id := wire.ToAttemptID(first.GetToken())
	others := s.countSender(id, 1)
	defer s.countSender(id, -1)
	if first.GetYields() && others > 0 {
		return status.Error(codes.Aborted, files.ErrReplaced.Error())
	}
	begin := func() error { return stream.SendHeader(metadata.MD{}) }
	ctx := stream.Context()
	err = s.attempts.SendFiles(ctx, id, begin, pieces(ctx, stream))
	var refused *files.Refused
	switch {
	case err == nil:
		return stream.SendAndClose(&ecsv1.FilesStored{})
	case errors.Is(err, files.ErrNotAwaited):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.Is(err, files.ErrNeverReady):
		return status.Error(codes.NotFound, err.Error())
	case errors.Is(err, files.ErrReplaced):
		return status.Error(codes.Aborted, err.Error())
	case errors.As(err, &refused):
		return status.Error(codes.InvalidArgument, refused.Reason)
	case errors.Is(err, files.ErrDiskFull):
		return status.Error(codes.ResourceExhausted, files.ErrDiskFull.Error())
	}
	return attemptStatus(err)
}

// countSender adds change to the number of calls that are sending files to an attempt. It returns the previous number.
func (s *AttachServer) countSender(id task.AttemptID, change int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.senders[id]
	s.senders[id] += change
	if s.senders[id] == 0 {
		delete(s.senders, id)
	}
	return before
}

// pieces returns a function that reads the tar archive of a task's input files from the stream, one piece per call.
func pieces(
	streamCtx context.Context, stream grpc.ClientStreamingServer[ecsv1.FilesPiece, ecsv1.FilesStored],
) func(context.Context) ([]byte, error) {
	received, over := make(chan *ecsv1.FilesPiece), make(chan error, 1)
	go wait.Forward(streamCtx, stream.Recv, received, over)
	return func(ctx context.Context) ([]byte, error) {
		select {
		case m := <-received:
			return m.GetData(), nil
		case err := <-over:
			over <- err
			return nil, err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
