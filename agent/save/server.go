// Package save sends the files of running containers to control nodes, which store them as images.
package save

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/cores"
	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/agent/server"
	"ecs/agent/use"
	"ecs/internal/shares"
	"ecs/internal/tarfile/packed"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// maxConcurrentCalls limits how many gRPC calls may send containers' files at once. The limit applies separately to two
// kinds of call: those that send the files that a container has changed, and those that send the image from which it
// was started. One owner gets at most half of each limit, and the owner's further calls wait.
const maxConcurrentCalls = 8

// Attempts finds the attempts that run on this node.
type Attempts interface {
	// Saver returns an object that saves an attempt's files. It also returns the name of the task's owner. The error is
	// server.ErrNoAttempt if the attempt is not on this node.
	Saver(ctx context.Context, id task.AttemptID) (files runtime.Saver, owner string, err error)
	// Use returns the meter that tracks when an attempt was last used, or server.ErrNoAttempt.
	Use(ctx context.Context, id task.AttemptID) (*use.Meter, error)
	// EndSaved ends an attempt whose files have been saved. The attempt gets the outcome task.Paused.
	EndSaved(id task.AttemptID)
}

// Server implements rpc.SavesServer. It does not check the caller's identity, because server.Guard does that.
type Server struct {
	rpc.UnimplementedSavesServer
	attempts Attempts
	dir      string
	// leftovers lists the temporary files that earlier runs of the agent have left in dir.
	leftovers []string
	disk      *disk.Manager
	// changeSlots limits the concurrent calls that send a container's changed files. baseSlots limits the calls that
	// send a container's image. A control node may ask for the image while its call for the changes is still open. With
	// a single pool, such open calls could hold all slots and wait forever for the images.
	changeSlots, baseSlots *shares.Pool
}

// NewServer returns a server that buffers a container's changed files in dir until they are sent. The server reserves
// the disk space for them with the given disk.Manager, which may be nil.
func NewServer(attempts Attempts, dir string, space *disk.Manager) *Server {
	return &Server{attempts: attempts, dir: dir, leftovers: filesIn(dir), disk: space,
		changeSlots: shares.NewPool(maxConcurrentCalls), baseSlots: shares.NewPool(maxConcurrentCalls)}
}

// Run removes the temporary files that earlier runs of the agent have left. It then waits until ctx ends, and returns
// nil.
func (s *Server) Run(ctx context.Context) error {
	for _, path := range s.leftovers {
		remove(ctx, path)
	}
	<-ctx.Done()
	return nil
}

// Changes implements rpc.SavesServer. It packs a container's changed files into one compressed image layer, and sends
// that layer.
func (s *Server) Changes(q *ecsv1.SaveRequest, stream grpc.ServerStreamingServer[ecsv1.SavedPiece]) error {
	ctx := stream.Context()
	if q.GetOnlyIfChanged() && s.unchanged(ctx, q) {
		return stream.Send(&ecsv1.SavedPiece{Unchanged: true})
	}
	return s.serve(ctx, q, s.changeSlots, func(files runtime.Saver) error {
		return sendChanges(ctx, q, files, stream.Send, func(to *layerSender) error {
			return withSpool(ctx, s.dir, s.disk, func(ctx context.Context, spool runtime.Spool) error {
				changes, err := files.WriteChanges(ctx, to, requestOf(q, spool))
				if err != nil {
					return err
				}
				return to.finish(changes)
			})
		})
	})
}

func requestOf(q *ecsv1.SaveRequest, spool runtime.Spool) runtime.SaveRequest {
	return runtime.SaveRequest{Saved: q.GetSavedLayers(), MaxGrowth: q.GetRoom(), Quota: q.GetQuota(), Spool: spool}
}

// unchanged reports whether the save can be skipped, because the container's files have not changed since the last save
// (or since its start). After an error it returns false, so that the save goes ahead and reports the error.
func (s *Server) unchanged(ctx context.Context, q *ecsv1.SaveRequest) bool {
	files, owner, err := s.attempts.Saver(ctx, wire.ToAttemptID(q.GetToken()))
	if err != nil || s.changeSlots.Await(ctx, owner, 1) != nil {
		return false
	}
	defer s.changeSlots.Release(owner, 1)
	return files.Unchanged(ctx, requestOf(q, nil))
}

// Suspend implements rpc.SavesServer. It pauses a container and sends the container's changed files to a control node.
// The control node confirms with a second message that it has stored them. Suspend then ends the container.
func (s *Server) Suspend(stream grpc.BidiStreamingServer[ecsv1.SaveRequest, ecsv1.SavedPiece]) error {
	q, err := stream.Recv()
	if err != nil {
		return err
	}
	return s.mindUse(stream.Context(), q, func(ctx context.Context) error { return s.suspend(ctx, q, stream) })
}

func (s *Server) suspend(ctx context.Context, q *ecsv1.SaveRequest,
	stream grpc.BidiStreamingServer[ecsv1.SaveRequest, ecsv1.SavedPiece]) error {
	return s.serve(ctx, q, s.changeSlots, func(files runtime.Saver) error {
		return sendChanges(ctx, q, files, stream.Send, func(to *layerSender) error {
			confirm := func(changes runtime.Changes) error {
				err := to.finish(changes)
				if err == nil {
					_, err = stream.Recv()
				}
				return err
			}
			return files.Suspend(ctx, to, requestOf(q, nil), confirm,
				func() { s.attempts.EndSaved(wire.ToAttemptID(q.GetToken())) })
		})
	})
}

// sendChanges sends a description of the container's original image, followed by the container's changes. The changes
// come from the last argument, a callback that must write them to the given layerSender and then call its finish
// method.
func sendChanges(ctx context.Context, q *ecsv1.SaveRequest, files runtime.Saver,
	send func(*ecsv1.SavedPiece) error, write func(*layerSender) error) error {
	origin, err := files.Origin(ctx)
	if err != nil {
		return err
	}
	if err := send(&ecsv1.SavedPiece{Base: baseOf(q, origin)}); err != nil {
		return err
	}
	zip := packed.NewWriter(
		packed.Sender(func(p []byte) error { return send(&ecsv1.SavedPiece{Data: p}) }), q.GetZstd())
	defer zip.Abandon()
	return write(&layerSender{zip: zip, send: send})
}

// layerSender compresses and sends a layer. If nothing is written to it, it sends no data, not even an empty compressed
// stream.
type layerSender struct {
	zip   *packed.Writer
	send  func(*ecsv1.SavedPiece) error
	begun bool
}

func (l *layerSender) Write(p []byte) (int, error) {
	l.begun = true
	return l.zip.Write(p)
}

func (l *layerSender) finish(changes runtime.Changes) error {
	if l.begun {
		if err := l.zip.Close(); err != nil {
			return err
		}
	}
	return l.send(&ecsv1.SavedPiece{Freeze: changes.Freeze, Layers: changes.Layers, Busy: changes.Busy})
}

// Base implements rpc.SavesServer. It sends all files of the image from which a container was started.
func (s *Server) Base(q *ecsv1.SaveRequest, stream grpc.ServerStreamingServer[ecsv1.BlobPiece]) error {
	ctx := stream.Context()
	return s.serve(ctx, q, s.baseSlots, func(files runtime.Saver) error {
		zip := packed.NewWriter(
			packed.Sender(func(p []byte) error { return stream.Send(&ecsv1.BlobPiece{Data: p}) }), q.GetZstd())
		defer zip.Abandon()
		if err := files.WriteBase(ctx, zip); err != nil {
			return err
		}
		return zip.Close()
	})
}

// serve waits until pool has a free slot for the task's owner, and then calls send with the container's files. It
// converts errors to gRPC statuses.
func (s *Server) serve(ctx context.Context, q *ecsv1.SaveRequest, pool *shares.Pool,
	send func(runtime.Saver) error) error {
	files, owner, err := s.attempts.Saver(ctx, wire.ToAttemptID(q.GetToken()))
	if err == nil {
		err = pool.Await(ctx, owner, 1)
	}
	if err == nil {
		defer pool.Release(owner, 1)
		defer cores.UseAll()()
		err = send(files)
	}
	code := codes.Unavailable
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case errors.Is(err, server.ErrNoAttempt), errors.Is(err, runtime.ErrEnded):
		code = codes.NotFound
	case errors.Is(err, runtime.ErrCannotSave):
		// The text of ErrCannotSave is cut from the start of the message, because the HTTP API already shows that text
		// as the title of its error response.
		return status.Error(codes.FailedPrecondition,
			strings.TrimPrefix(err.Error(), runtime.ErrCannotSave.Error()+": "))
	case errors.Is(err, runtime.ErrTooLarge):
		code = codes.OutOfRange
	case errors.Is(err, runtime.ErrSaveLater):
		code = codes.ResourceExhausted
	}
	return status.Error(code, err.Error())
}
