//go:build full

package direct_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fence"
	"ecs/internal/cgroup"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

func TestSavingPausesASandboxSafely(t *testing.T) {
	t.Parallel()
	inBothModes(t, (*saving).checkPauses)
}

func (s *saving) checkPauses() {
	s.open(images.Tree, false)
	s.checkFailedSaves()
	s.checkOneMoment()
	s.checkEndWhileFrozen(func() { s.check(s.container.Kill(s.t.Context())) })
	s.open(images.Tree, false)
	s.checkEndWhileFrozen(func() { s.check(s.container.Stop(s.t.Context())) })
	s.checkLease()
	s.checkEarlierRelease()
}

type onWrite func()

func (f onWrite) Write(p []byte) (int, error) { f(); return len(p), nil }

// whileFrozen saves the sandbox, and runs the given function while the sandbox is frozen for that save. To get the
// timing right, it runs the function inside the save's first call of Write.
func (s *saving) whileFrozen(ctx context.Context, do func()) error {
	first := true
	_, err := s.saver().WriteChanges(ctx, onWrite(func() {
		if first {
			if first = false; !cgroup.Frozen(s.tenant().Cgroup()) {
				s.t.Error("the sandbox runs while it is saved")
			}
			do()
		}
	}), runtime.SaveRequest{})
	return err
}

func (s *saving) tenant() runtime.Tenant { return s.container.(runtime.Local).Tenant() }

func (s *saving) wantError(got, want error) {
	s.t.Helper()
	if !errors.Is(got, want) {
		s.t.Fatalf("got %v, want %v", got, want)
	}
}

func (s *saving) checkFailedSaves() {
	s.sh("mkdir -p /bad/.wh.x")
	s.wantError(s.whileFrozen(s.t.Context(), func() { s.t.Error("files were copied") }), runtime.ErrCannotSave)
	s.sh("rm -r /bad")
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.wantError(s.whileFrozen(ctx, func() { cancel(); s.sh("true") }), context.Canceled)
	s.wantError(s.whileFrozen(s.t.Context(), func() {
		s.check(s.tenant().Warn("memory is short"))
		s.sh("true")
	}), runtime.ErrSaveLater)
	s.wantError(s.whileFrozen(s.t.Context(), func() { s.check(cgroup.Thaw(s.tenant().Cgroup())) }), runtime.ErrSaveLater)
	s.wantError(s.whileFrozen(s.t.Context(), func() { s.adopt(); s.sh("true") }), runtime.ErrSaveLater)
}

// checkOneMoment checks that a save captures a single moment. It runs several saves at once while a file moves between
// two directories, and each save must contain the file exactly once.
func (s *saving) checkOneMoment() {
	s.sh("mkdir /x /y; echo travelling >/x/f; (while mv /x/f /y/f && mv /y/f /x/f; do :; done) >/dev/null 2>&1 &")
	var all sync.WaitGroup
	for range scale.Of(10, 50) {
		all.Go(func() {
			var layer bytes.Buffer
			_, err := s.saver().WriteChanges(s.t.Context(), &layer, runtime.SaveRequest{})
			if n := bytes.Count(layer.Bytes(), []byte("travelling")); err != nil || n != 1 {
				s.t.Errorf("got the file %d times, and %v", n, err)
			}
		})
	}
	all.Wait()
}

func (s *saving) checkEndWhileFrozen(end func()) (exit runtime.Exit) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	s.wantError(s.whileFrozen(s.t.Context(), func() {
		end()
		var err error
		exit, err = s.container.Wait(ctx)
		s.check(err)
	}), runtime.ErrEnded)
	return exit
}

// shortLease is the lease of the sandboxes in these tests. Real tasks always have longer leases. Without a renewal,
// ecs-init ends the program 2 s before the lease expires (task.FenceAhead).
const shortLease = 6 * time.Second

// openWithLease replaces the sandbox with a new one that has a short lease, and renews the lease until stop is called.
//
// A frozen sandbox does not read the renewals, so they pile up in its socket. The test renews very often to imitate a
// much longer freeze: a few seconds of renewals fill a socket buffer of the usual size.
func (s *saving) openWithLease() (stop func()) {
	s.deadline = func() time.Duration { return fence.Boottime() + shortLease }
	s.open(images.Tree, false)
	return s.keepRenewing()
}

func (s *saving) keepRenewing() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var renewing sync.WaitGroup
	c := s.container
	renewing.Go(func() {
		for wait.Sleep(ctx, 10*time.Millisecond) == nil {
			c.Renew(s.deadline())
		}
	})
	s.t.Cleanup(renewing.Wait)
	return func() { cancel(); renewing.Wait() }
}

// keepDownloading starts endless downloads from the sandbox, so that the sandbox's file server is always writing. The
// returned function checks that the downloads still work, and ends them.
func (s *saving) keepDownloading() (finish func()) {
	s.sh("truncate -s 1000G /dev/shm/endless")
	ctx, cancel := context.WithCancel(s.t.Context())
	var all sync.WaitGroup
	s.t.Cleanup(all.Wait)
	for range 6 {
		file, _, err := s.ReadFile(s.t.Context(), sandbox.Place{Path: "/dev/shm/endless"})
		s.check(err)
		all.Go(func() {
			defer file.Close()
			for last := false; !last; {
				last = ctx.Err() != nil
				// Read 2 MiB at a time, which is more than can be buffered between the sandbox and this test. So a read
				// succeeds only if the sandbox is still sending.
				if _, err := io.CopyN(io.Discard, file, 2<<20); err != nil {
					s.t.Errorf("a download across the pause: %v", err)
					return
				}
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// checkLease checks that a frozen sandbox survives as long as its lease is renewed, even if the freeze lasts for a
// whole lease period. Uploads, downloads and other requests to the sandbox must survive too. Without renewals, the
// sandbox must end.
//
// With the build tag "long", the freeze lasts 70 s. That also exceeds the timeouts of yamux, the library that carries
// those requests.
func (s *saving) checkLease() {
	ctx, stop := s.t.Context(), s.openWithLease()
	var calls sync.WaitGroup
	from, to := io.Pipe()
	defer calls.Wait()
	defer to.Close()
	calls.Go(func() {
		defer from.Close()
		if e, err := s.WriteFile(ctx, sandbox.Place{Path: "/upload"}, 0o644, from); err != nil || e.Size != 2<<20 {
			s.t.Errorf("an upload across the pause: got %+v, %v", e, err)
		}
	})
	_, _ = to.Write(make([]byte, 1<<20)) // The goroutine of the upload reports any error.
	finishDownloads := s.keepDownloading()
	s.check(s.whileFrozen(ctx, func() {
		calls.Go(func() { _, err := to.Write(make([]byte, 1<<20)); to.CloseWithError(err) })
		calls.Go(func() {
			_, err := s.List(ctx)
			for errors.Is(err, runtime.ErrPaused) {
				_, err = s.List(ctx)
			}
			if err != nil {
				s.t.Errorf("a call during the pause: %v", err)
			}
		})
		pause, cancel := context.WithTimeout(ctx, scale.Of(shortLease, 70*time.Second))
		defer cancel()
		_, err := s.container.Wait(pause)
		s.wantError(err, context.DeadlineExceeded)
	}))
	finishDownloads()
	calls.Wait()
	if exit := s.checkEndWhileFrozen(stop); !exit.LeaseExpired {
		s.t.Errorf("without renewals: got %+v, want the end of the lease", exit)
	}
}

// checkEarlierRelease checks a sandbox that an earlier release of ECS has started. The agent must thaw such a sandbox
// before its lease expires. Its old ecs-init checks the lease before it reads the renewals that arrived during the
// freeze, so a longer freeze would end the program.
//
// To imitate the earlier release, the test removes the fields long_pauses and crc32c from the sandbox's JSON state
// file. Finally, the test checks that Reap removes a frozen sandbox.
func (s *saving) checkEarlierRelease() {
	stop := s.openWithLease()
	records, err := filepath.Glob(filepath.Join(s.cfg.StateDir, string(s.request.AttemptID.Task)+"*.json"))
	s.check(err)
	text, err := os.ReadFile(records[0])
	s.check(err)
	s.check(os.WriteFile(records[0], regexp.MustCompile(`,"(long_pauses|crc32c)":\w+`).ReplaceAll(text, nil), 0o600))
	stop()
	s.adopt()
	defer s.keepRenewing()()
	if err := s.whileFrozen(s.t.Context(), func() { s.sh("true") }); err == nil || !strings.Contains(err.Error(), "earlier release") {
		s.t.Errorf("got %v, want the pause to end within the lease", err)
	}
	s.sh("true")
	s.check(cgroup.Freeze(s.t.Context(), s.tenant().Cgroup()))
	if n, err := s.runtime.Reap(s.t.Context(), func(task.AttemptID) bool { return false }); n != 1 || err != nil {
		s.t.Errorf("reap a frozen container: got %d, %v", n, err)
	}
}
