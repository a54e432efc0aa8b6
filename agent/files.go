package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"ecs/agent/output"
	"ecs/agent/runtime"
	"ecs/agent/upload"
	"ecs/internal/task"
)

const (
	// filesSilence is how long an attempt waits for its files while none arrive, and
	// filesTimeout how long it waits altogether.
	filesSilence = time.Minute
	filesTimeout = time.Hour
	// roomTimeout is how long an attempt waits for room on the disk before it leaves the task to
	// another node.
	roomTimeout = time.Minute
	// unpackRate is how many bytes a second init unpacks at least, on a busy disk.
	unpackRate = 8 << 20
)

// arrival is how the files that a caller sends reach the attempt that waits for them. Senders
// may come before the attempt is ready, and again after a broken connection: the newest one
// replaces the others.
type arrival struct {
	ready chan struct{} // closed when the attempt is ready for its files
	over  chan struct{} // closed when it waits no more
	turn  chan struct{} // one slot, which the sender holds whose files are being stored

	mu      sync.Mutex
	replace context.CancelCauseFunc // ends the newest sender; nil: there was none
	heard   time.Time               // when something arrived last
	problem string                  // why the last sender failed
	full    time.Time               // since when every sender has failed for lack of room; zero: the last one has not
	path    string                  // of the tar; empty: it has not arrived
	closed  bool                    // over is closed
}

func newArrival() *arrival {
	return &arrival{ready: make(chan struct{}), over: make(chan struct{}), turn: make(chan struct{}, 1)}
}

// close ends the wait, and returns the path of the tar if it has arrived.
func (a *arrival) close() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.closed = true
		close(a.over)
	}
	return a.path
}

// note records that something has arrived.
func (a *arrival) note(at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.heard = at
}

// receive stores the tar from one sender. begin is called once the attempt is ready.
func (a *arrival) receive(ctx context.Context, dir string, begin func() error, next func(context.Context) ([]byte, error)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.mu.Lock()
	if a.replace != nil {
		a.replace(output.ErrReplaced)
	}
	a.replace = cancel
	a.mu.Unlock()
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case <-a.ready:
	case <-a.over:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case <-a.over:
		return output.ErrNotAwaited
	default:
	}
	a.note(time.Now())
	if err := begin(); err != nil {
		return err
	}
	path, err := upload.Receive(dir, &sent{ctx: ctx, to: a, next: next}, upload.DefaultLimits())
	if err == nil && !a.take(path) {
		err = errors.Join(output.ErrNotAwaited, os.Remove(path))
	}
	if err != nil && !errors.Is(err, output.ErrReplaced) {
		if a.failed(err) {
			a.close()
		}
	}
	return err
}

// failed records why a sender has failed. It returns true if the disk has been full for too long.
func (a *arrival) failed(err error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.problem = problemOf(err)
	if !errors.Is(err, upload.ErrNoRoom) {
		a.full = time.Time{}
		return false
	}
	if a.full.IsZero() {
		a.full = time.Now()
	}
	return time.Since(a.full) >= roomTimeout
}

// problemOf returns what the task's result says about a sender that failed. Errors of the disk and
// of connections have paths and addresses of the node.
func problemOf(err error) string {
	if errors.As(err, new(*upload.Refused)) {
		return err.Error()
	}
	return "they came only in part"
}

// take gives the tar to the attempt. It returns false if that waits no more.
func (a *arrival) take(path string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return false
	}
	a.path, a.closed = path, true
	close(a.over)
	return true
}

// sent reads the pieces of a tar.
type sent struct {
	ctx  context.Context // ends when another sender replaces this one
	to   *arrival
	next func(context.Context) ([]byte, error)
	rest []byte
}

func (s *sent) Read(p []byte) (n int, err error) {
	for len(s.rest) == 0 {
		if s.rest, err = s.next(s.ctx); err != nil {
			return 0, err
		}
		s.to.note(time.Now())
	}
	n = copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// await waits for the files.
func (a *arrival) await(ctx context.Context) (path string, err error) {
	a.note(time.Now())
	close(a.ready)
	whole, silence := time.NewTimer(filesTimeout), time.NewTimer(filesSilence)
	defer whole.Stop()
	defer silence.Stop()
	for {
		select {
		case <-a.over:
			return a.end("")
		case <-silence.C:
			a.mu.Lock()
			left := filesSilence - time.Since(a.heard)
			a.mu.Unlock()
			if left > 0 {
				silence.Reset(left)
				continue
			}
			return a.end(fmt.Sprintf("nothing came for %s", filesSilence))
		case <-whole.C:
			return a.end(fmt.Sprintf("they may take %s", filesTimeout))
		case <-ctx.Done():
			return a.close(), context.Cause(ctx)
		}
	}
}

// end ends the wait. why is the reason if the files have not arrived.
func (a *arrival) end(why string) (string, error) {
	if path := a.close(); path != "" {
		return path, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.full.IsZero() {
		return "", upload.ErrNoRoom // the node's fault, so the attempt is repeated
	}
	if a.problem != "" {
		why += "; before that: " + a.problem
	}
	return "", &runtime.Failure{Outcome: task.StartFailed, Reason: "the files that the task waits for did not arrive: " + why}
}

// awaitFiles stores the task's tar of files, if it has one: that of its request, or the one that
// its caller sends.
func (r *runner) awaitFiles() (err error) {
	switch {
	case r.tar != "":
		return nil
	case len(r.spec.FilesTar) > 0:
		r.tar, err = storeTar(r.filesDir, r.spec.FilesTar)
		return err
	case r.arrival == nil:
		return nil
	}
	r.endPreemption()
	r.tar, err = r.arrival.await(r.work)
	if err != nil {
		return err
	}
	return r.checkAllowed()
}

// storeTar stores the tar of a request, and returns its path.
func storeTar(dir string, tar []byte) (string, error) {
	path, err := upload.Receive(dir, bytes.NewReader(tar), upload.DefaultLimits())
	if refused, ok := errors.AsType[*upload.Refused](err); ok {
		return "", &runtime.Failure{Outcome: task.StartFailed, Reason: "the files of the request (files_tar) can't be used: " + refused.Reason}
	}
	return path, err
}

// dropFiles removes the tar. No more can arrive.
func (r *runner) dropFiles() {
	if r.arrival != nil {
		r.tar = r.arrival.close()
	}
	if r.tar == "" {
		return
	}
	if err := os.Remove(r.tar); err != nil {
		r.log.Warn("could not remove the files that were sent", "err", err)
	}
}

// unpackTime is how long the start may take because of the files that were sent.
func (r *runner) unpackTime() time.Duration {
	if r.tar == "" {
		return 0
	}
	info, err := os.Stat(r.tar)
	if err != nil {
		return 0 // the start will fail
	}
	return time.Duration(info.Size()/unpackRate) * time.Second
}

// SendFiles implements output.Attempts.
func (a *Agent) SendFiles(ctx context.Context, tok task.AttemptID, begin func() error, next func(context.Context) ([]byte, error)) error {
	var to *arrival
	found := false
	err := a.supervisor.do(func() {
		if m := a.supervisor.attempts[tok]; m != nil && !m.ended {
			to, found = m.arrival, true
		}
	})
	switch {
	case err != nil || !found:
		return output.ErrNoAttempt
	case to == nil:
		return output.ErrNotAwaited
	}
	return to.receive(ctx, a.cfg.FilesDir, begin, next)
}
