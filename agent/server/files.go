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
	others := s.addSenders(id, 1)
	defer s.addSenders(id, -1)
	if first.GetYields() && others > 0 {
		return status.Error(codes.Aborted, files.ErrReplaced.Error())
	}
	begin := func() error { return stream.SendHeader(metadata.MD{}) }
	ctx := stream.Context()
	err = s.attempts.SendFiles(ctx, id, begin, pieceReader(ctx, stream))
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

// FilesUnavailable ends an attempt because the object store can't deliver the attempt's input files now. It does
// nothing while a client is sending the files, or if the attempt already has them.
func (s *AttachServer) FilesUnavailable(
	ctx context.Context, token *ecsv1.Token,
) (*ecsv1.FilesUnavailableAnswer, error) {
	id := wire.ToAttemptID(token)
	others := s.addSenders(id, 1)
	defer s.addSenders(id, -1)
	if others == 0 {
		begin := func() error { return nil }
		next := func(context.Context) ([]byte, error) { return nil, files.ErrStoreFails }
		// The attempt is waiting for its input files. To make it fail, pretend to send the files, and return an error
		// from the first read. The error of SendFiles is ignored, because the leader learns of the failure from the
		// attempt's result.
		_ = s.attempts.SendFiles(ctx, id, begin, next)
	}
	return &ecsv1.FilesUnavailableAnswer{}, nil
}

// addSenders adds delta to the number of calls that are sending files to an attempt. It returns the previous number.
func (s *AttachServer) addSenders(id task.AttemptID, delta int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.senders[id]
	s.senders[id] += delta
	if s.senders[id] == 0 {
		delete(s.senders, id)
	}
	return before
}

// pieceReader returns a function that reads the tar archive of a task's input files from the stream, one message per
// call.
func pieceReader(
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
