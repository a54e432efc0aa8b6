package files

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// silenceTimeout is how long an attempt waits for its input files while no data arrives.
	silenceTimeout = time.Minute
	// arrivalTimeout limits the whole wait for the input files, even if data keeps arriving.
	arrivalTimeout = time.Hour
	// diskFullTimeout is how long an attempt waits for disk space for its input files. The attempt then fails, so that
	// the task can run on another node.
	diskFullTimeout = time.Minute
)

var (
	// ErrNotAwaited means that the attempt does not wait for files, or has stopped waiting.
	ErrNotAwaited = errors.New("the attempt does not wait for files")
	// ErrNeverReady means that the attempt has ended before it needed its files. The task's next attempt may need them.
	ErrNeverReady = errors.New("the attempt has ended before it needed its files")
	// ErrReplaced means that an upload was cancelled because a newer request sends the files of the same task.
	ErrReplaced = errors.New("another request sends the files of this task now")
	// ErrStoreFails means that the task's input files cannot be sent to this node, because they are in the cluster's
	// object store and the store is failing. The attempt then ends instead of waiting, so that it reserves no CPU and
	// memory during the outage.
	ErrStoreFails = errors.New("the task's files can't be read now, because the cluster's object store fails")
)

// Arrival receives the upload of a task's input files, and hands them to the attempt that waits for them. An upload may
// begin before the attempt is ready for the files. After a broken connection the client may begin a new upload, which
// cancels the earlier ones.
type Arrival struct {
	space      Space
	ready      chan struct{} // ready is closed when the attempt is ready for its files.
	done       chan struct{} // done is closed when the attempt has stopped waiting.
	uploadSlot chan struct{} // uploadSlot is a semaphore that lets only one call of Receive proceed at a time.

	mu sync.Mutex
	// cancelUpload cancels the current upload. It is called when a new upload begins, and is nil before the first one.
	cancelUpload context.CancelCauseFunc
	// lastProgress is when Await was called, an upload began or data arrived, whichever happened last.
	lastProgress time.Time
	// lastFailure says why the last upload failed.
	lastFailure string
	// diskFullSince is when uploads began to fail because the disk is full. It is reset to zero when an upload fails
	// for another reason.
	diskFullSince time.Time
	// diskError means that the last upload failed on a disk error other than a full disk.
	diskError bool
	// storeFails means that the last upload failed with ErrStoreFails.
	storeFails bool
	// tar is the archive that holds the input files. It is the zero value until the archive has arrived.
	tar Tar
}

// NewArrival returns an Arrival for one attempt's input files. Uploads to it block until the attempt calls Await.
func NewArrival(space Space) *Arrival {
	return &Arrival{space: space, ready: make(chan struct{}), done: make(chan struct{}),
		uploadSlot: make(chan struct{}, 1)}
}

// Close stops waiting for the files. It returns their tar, or the zero value if the tar has not arrived.
func (a *Arrival) Close() Tar {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !wait.IsClosed(a.done) {
		close(a.done)
	}
	return a.tar
}

// noteProgress restarts the silenceTimeout after which the attempt stops waiting for its files.
func (a *Arrival) noteProgress() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastProgress = time.Now()
}

// Receive stores one upload of the task's input files, a tar archive, in dir. It first waits until the attempt is ready
// for the files. It then calls begin() once to signal that the upload can start, and calls next() for each piece of the
// archive.
func (a *Arrival) Receive(ctx context.Context, dir string, begin func() error, next func(context.Context) ([]byte, error)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.mu.Lock()
	if a.cancelUpload != nil {
		a.cancelUpload(ErrReplaced)
	}
	a.cancelUpload = cancel
	a.mu.Unlock()
	if wait.Send(ctx, a.uploadSlot, struct{}{}) != nil {
		return context.Cause(ctx)
	}
	defer func() { <-a.uploadSlot }()
	select {
	case <-a.ready:
	case <-a.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if wait.IsClosed(a.done) && !wait.IsClosed(a.ready) {
		return ErrNeverReady
	}
	if wait.IsClosed(a.done) {
		return ErrNotAwaited
	}
	a.noteProgress()
	if err := begin(); err != nil {
		return err
	}
	tar, err := Receive(ctx, dir, &pieceReader{ctx: ctx, to: a, next: next}, InputLimits(), a.space)
	if err == nil && !a.accept(tar) {
		err = errors.Join(ErrNotAwaited, tar.Remove())
	}
	if err != nil && !errors.Is(err, ErrReplaced) && a.recordFailure(err) {
		a.Close()
	}
	return err
}

// recordFailure remembers why an upload has failed. It returns true if the attempt should stop waiting, because the
// object store is failing or the disk has been full for diskFullTimeout.
func (a *Arrival) recordFailure(err error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastFailure, a.diskError = describeFailure(err), errors.As(err, new(*fs.PathError))
	a.storeFails = errors.Is(err, ErrStoreFails)
	if !errors.Is(err, ErrDiskFull) {
		a.diskFullSince = time.Time{}
		return a.storeFails
	}
	if a.diskFullSince.IsZero() {
		a.diskFullSince = time.Now()
	}
	return time.Since(a.diskFullSince) >= diskFullTimeout
}

// describeFailure describes a failed upload for the task's result, which users can read. Disk errors and connection
// errors get a general message, because their texts would reveal the node's paths and addresses.
func describeFailure(err error) string {
	if errors.As(err, new(*Refused)) {
		return err.Error()
	}
	return "they came only in part"
}

// accept hands the uploaded archive to the waiting attempt. It returns false if the attempt has stopped
// waiting.
func (a *Arrival) accept(tar Tar) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if wait.IsClosed(a.done) {
		return false
	}
	a.tar = tar
	close(a.done)
	return true
}

// pieceReader is an io.Reader for a tar that arrives in pieces. It calls next to get each piece.
type pieceReader struct {
	ctx  context.Context // ctx ends when a newer upload of the same files replaces this upload.
	to   *Arrival
	next func(context.Context) ([]byte, error)
	rest []byte
}

func (s *pieceReader) Read(p []byte) (n int, err error) {
	for len(s.rest) == 0 {
		if s.rest, err = s.next(s.ctx); err != nil {
			return 0, err
		}
		s.to.noteProgress()
	}
	n = copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// Await waits for the task's input files, and returns their tar archive. Calls of Receive block until Await
// has been called. Await may be called only once.
func (a *Arrival) Await(ctx context.Context) (Tar, error) {
	a.noteProgress()
	close(a.ready)
	whole, silence := time.NewTimer(arrivalTimeout), time.NewTimer(silenceTimeout)
	defer whole.Stop()
	defer silence.Stop()
	for {
		select {
		case <-a.done:
			return a.end("")
		case <-silence.C:
			a.mu.Lock()
			left := silenceTimeout - time.Since(a.lastProgress)
			a.mu.Unlock()
			if left > 0 {
				silence.Reset(left)
				continue
			}
			return a.end(fmt.Sprintf("nothing came for %s", silenceTimeout))
		case <-whole.C:
			return a.end(fmt.Sprintf("they may take %s", arrivalTimeout))
		case <-ctx.Done():
			return a.Close(), context.Cause(ctx)
		}
	}
}

// end stops waiting and returns the uploaded archive, or an error if the archive has not arrived.
//
// The error normally includes the string argument, which describes the expired timeout. But if the last upload failed
// because of the node's disk or the object store, the error reports that failure instead.
func (a *Arrival) end(why string) (Tar, error) {
	if tar := a.Close(); tar.Path != "" {
		return tar, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.diskFullSince.IsZero() {
		return Tar{}, ErrDiskFull // A full disk is the node's fault, so the task is retried.
	}
	if a.storeFails {
		return Tar{}, &runtime.Failure{Outcome: task.ImageUnavailable, Blame: task.BlameSource, Err: ErrStoreFails}
	}
	if a.diskError {
		return Tar{}, errors.New("the node can't store the files of the task: " + a.lastFailure)
	}
	if a.lastFailure != "" {
		why += "; before that: " + a.lastFailure
	}
	return Tar{}, &runtime.Failure{Outcome: task.StartFailed, Cause: runtime.InTask,
		Reason: "the files that the task waits for did not arrive: " + why}
}
