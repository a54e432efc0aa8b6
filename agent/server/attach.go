package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	lru "github.com/hashicorp/golang-lru/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/runtime"
	"ecs/agent/use"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// ErrNoAttempt is returned by the methods of Attempts if the attempt's program is not running on this node.
var ErrNoAttempt = errors.New("no program of this attempt runs on this node")

// Attempts gives access to running programs. Its methods return ErrNoAttempt if the program is not running on this
// node. Input returns runtime.ErrNoInput if the program's standard input is closed or was never open. Other errors are
// possible too, including the error of ctx.
type Attempts interface {
	// Input writes p to a program's standard input, and closes the input if eof is set. The call blocks while the
	// program does not read. Input accepts either all of p or, if it fails, none of p, so the caller can retry.
	Input(ctx context.Context, tok task.AttemptID, p []byte, eof bool) error
	// Resize sets the size of a program's terminal, if it has one.
	Resize(ctx context.Context, tok task.AttemptID, rows, cols uint16) error
	// Signal sends a signal to a program.
	Signal(ctx context.Context, tok task.AttemptID, signal syscall.Signal) error
	// SendFiles receives an attempt's input files as a tar archive, and stores them. It calls begin once the attempt is
	// ready for the files. It then reads the archive by calling next repeatedly, until next returns io.EOF.
	//
	// SendFiles passes on the errors of begin and next. It can also fail with files.ErrNotAwaited, files.ErrNeverReady,
	// files.ErrReplaced, *files.Refused or files.ErrDiskFull.
	SendFiles(
		ctx context.Context, tok task.AttemptID, begin func() error, next func(context.Context) ([]byte, error),
	) error
	// Tunnel opens a stream to ecs-helper, the process that runs commands and copies files inside an attempt's
	// container. If the attempt is about to run, Tunnel waits a few seconds for it. Tunnel can also return the errors
	// of runtime.Tunneler.
	Tunnel(ctx context.Context, tok task.AttemptID) (io.ReadWriteCloser, error)
	// Use returns the meter that tracks when clients use an attempt, so that the agent can tell when the attempt is
	// idle. If the attempt is about to run, Use waits a few seconds for it.
	Use(ctx context.Context, tok task.AttemptID) (*use.Meter, error)
}

// These constants limit the standard input that clients send to programs. A piece is the input in one message.
const (
	maxPieceBytes = 32 << 10
	// maxUnackedPieces is how many pieces a client may send without waiting for an acknowledgement.
	maxUnackedPieces = 8
	// maxWriters limits how many clients can resume their input after a reconnect. For each of the most recent clients,
	// the server remembers how many bytes of input the program has received.
	maxWriters         = 1024
	maxWriterNameBytes = 64
)

// AttachServer passes input, signals and files from clients to running programs. It implements rpc.AttachServer, and
// returns these status codes:
//
//	NotFound            the attempt's program is not running on this node
//	FailedPrecondition  the program's standard input is closed or was never open
//	InvalidArgument     a message is invalid
//	Canceled, DeadlineExceeded  the caller's context has ended
type AttachServer struct {
	rpc.UnimplementedAttachServer
	attempts Attempts
	writers  *lru.Cache[writerID, *inputProgress]
	mu       sync.Mutex             // mu guards senders, and the adding of entries to writers.
	senders  map[task.AttemptID]int // senders counts the running SendFiles calls of each attempt.
}

// writerID identifies a client that sends input to one attempt. The client keeps this identity when it reconnects.
type writerID struct {
	tok  task.AttemptID
	name string
}

// inputProgress tracks how much of one client's input the program has received. All connections of the client share it.
type inputProgress struct {
	// lock is a mutex that lets only one of the client's connections write to the program at a time. A connection
	// acquires it by sending a value.
	lock       chan struct{}
	received   int64 // received is the offset of the next byte that the program needs.
	eofWritten bool
}

// NewAttach returns a server that gives clients access to the programs of the given attempts.
func NewAttach(a Attempts) *AttachServer {
	writers, err := lru.New[writerID, *inputProgress](maxWriters)
	if err != nil {
		panic(err) // lru.New fails only if the size is not positive.
	}
	return &AttachServer{attempts: a, writers: writers, senders: map[task.AttemptID]int{}}
}

// Attach handles the input, resize and signal messages of one client. It returns when the client ends the stream or an
// error occurs.
func (s *AttachServer) Attach(stream grpc.BidiStreamingServer[ecsv1.AttachInput, ecsv1.AttachAck]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel()
	messages, over := make(chan *ecsv1.AttachInput), make(chan error, 2)
	go wait.Forward(ctx, stream.Recv, messages, over)
	var first *ecsv1.AttachInput
	select {
	case first = <-messages:
	case err := <-over:
		return streamStatus(err)
	}
	w := writerID{tok: wire.ToAttemptID(first.GetToken()), name: first.GetWriter()}
	if len(w.name) > maxWriterNameBytes {
		return status.Errorf(codes.InvalidArgument,
			"the writer's name has %d bytes, at most %d are possible", len(w.name), maxWriterNameBytes)
	}
	pieces := make(chan *ecsv1.InputData, maxUnackedPieces)
	writing.Go(func() { over <- s.writePieces(ctx, w, pieces, stream.Send) })
	for m := first; ; {
		if err := s.dispatch(ctx, w.tok, m, pieces); err != nil {
			return err
		}
		select {
		case m = <-messages:
		case err := <-over:
			return streamStatus(err)
		}
	}
}

// dispatch handles one message. It queues a piece of input, but applies a resize or a signal at once.
func (s *AttachServer) dispatch(
	ctx context.Context, tok task.AttemptID, m *ecsv1.AttachInput, pieces chan<- *ecsv1.InputData,
) error {
	switch m.GetKind().(type) {
	case *ecsv1.AttachInput_Data:
		if n := len(m.GetData().GetData()); n > maxPieceBytes {
			return status.Errorf(codes.InvalidArgument,
				"the piece of input has %d bytes, at most %d are possible", n, maxPieceBytes)
		}
		select {
		case pieces <- m.GetData():
			return nil
		default:
			return status.Errorf(codes.InvalidArgument, "more than %d unacknowledged pieces of input", maxUnackedPieces)
		}
	case *ecsv1.AttachInput_Resize:
		size := m.GetResize()
		if size.GetRows() > 1<<16-1 || size.GetCols() > 1<<16-1 {
			return status.Errorf(codes.InvalidArgument,
				"a terminal can't have %d rows and %d columns", size.GetRows(), size.GetCols())
		}
		return attemptStatus(s.attempts.Resize(ctx, tok, uint16(size.GetRows()), uint16(size.GetCols())))
	case *ecsv1.AttachInput_Signal:
		return attemptStatus(s.attempts.Signal(ctx, tok, syscall.Signal(m.GetSignal())))
	}
	return nil // The message has no input, resize or signal. It only identifies the client.
}

// writePieces writes the pieces to the program in order and acknowledges each piece.
func (s *AttachServer) writePieces(
	ctx context.Context, w writerID, pieces <-chan *ecsv1.InputData, ack func(*ecsv1.AttachAck) error,
) error {
	p := s.progress(w)
	// An earlier connection of the same client may still be writing, so this connection waits for the lock.
	select {
	case p.lock <- struct{}{}:
		defer func() { <-p.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		select {
		case piece := <-pieces:
			if err := s.writePiece(ctx, w.tok, p, piece); err != nil {
				return err
			}
			if err := ack(&ecsv1.AttachAck{Taken: p.received, Ended: p.eofWritten}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// writePiece writes a piece of input to the program, skipping the bytes that the program has already received.
//
// A piece may also begin beyond p.received. The gap is not an error: a restart of the agent resets p.received to 0, and
// the program may have received the missing bytes before the restart.
func (s *AttachServer) writePiece(ctx context.Context, tok task.AttemptID, p *inputProgress,
	piece *ecsv1.InputData) error {
	if piece.GetOffset() < 0 {
		return status.Errorf(codes.InvalidArgument, "the input's offset is negative: %d", piece.GetOffset())
	}
	data := piece.GetData()
	data = data[min(int64(len(data)), max(0, p.received-piece.GetOffset())):]
	eof := piece.GetEnd() && !p.eofWritten
	if len(data) > 0 || eof {
		if err := s.attempts.Input(ctx, tok, data, eof); err != nil {
			return attemptStatus(err)
		}
	}
	p.received = max(p.received, piece.GetOffset()+int64(len(piece.GetData())))
	p.eofWritten = p.eofWritten || eof
	return nil
}

func (s *AttachServer) progress(w writerID) *inputProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.writers.Get(w)
	if !ok {
		p = &inputProgress{lock: make(chan struct{}, 1)}
		s.writers.Add(w, p)
	}
	return p
}

// attemptStatus converts an error of Attempts to a gRPC status.
func attemptStatus(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNoAttempt):
		return status.Error(codes.NotFound, err.Error())
	case errors.Is(err, runtime.ErrNoInput):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	}
	return fmt.Errorf("write input: %w", err)
}

// streamStatus converts the error that ended a client's stream to a gRPC status. A normal end (io.EOF) becomes nil.
func streamStatus(err error) error {
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}
