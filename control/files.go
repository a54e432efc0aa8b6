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
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// filesPiece is how much of a tar one message to an agent carries.
const filesPiece = 64 << 10

// SendFiles sends a tar to the attempt that waits for it; see api.Inputs. It does not read the
// tar before the attempt is ready, and then no faster than the agent stores it.
func (s *Server) SendFiles(ctx context.Context, t *task.Task, tar io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // an incomplete tar must not look complete
	conn, live, err := s.toLive(t)
	if err != nil {
		return err
	}
	stream, err := rpc.NewAttachClient(conn).SendFiles(ctx)
	if err == nil {
		err = stream.Send(&ecsv1.FilesPiece{Token: wire.FromAttemptID(live.AttemptID(t.ID))})
	}
	if err != nil {
		return fmt.Errorf("send the files of task %s: %w", t.ID, err)
	}
	ready, err := stream.Header()
	for buf := make([]byte, filesPiece); err == nil && ready != nil; {
		n, ended := tar.Read(buf)
		if ended != nil && !errors.Is(ended, io.EOF) {
			return ended
		}
		if n > 0 {
			err = stream.Send(&ecsv1.FilesPiece{Data: buf[:n]})
		}
		if ended != nil {
			break
		}
	}
	// After an error, the answer has the reason.
	_, err = stream.CloseAndRecv()
	text := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.FailedPrecondition, codes.Aborted:
		return &task.Error{Code: task.CodeStale, Message: text}
	case codes.InvalidArgument:
		return &task.Error{Code: task.CodeBadRequest, Message: text}
	case codes.ResourceExhausted:
		return api.ErrNoRoom
	case codes.NotFound:
		return api.ErrNotReady
	}
	return fmt.Errorf("send the files of task %s: %w", t.ID, err)
}
