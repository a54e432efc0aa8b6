package dataset

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/access"
	"ecs/internal/task"
)

// stage is a running Monitor with the data sets good and bad. Only bad ever fails.
type stage struct {
	*Monitor
	changes, stuck atomic.Int32
	inode          atomic.Uint64
	missing        atomic.Bool
	// An inspection of bad waits for the channel in hangs, whatever its context says.
	hangs atomic.Pointer[chan struct{}]
}

func newStage(t *testing.T) *stage {
	settings := []Setting{{"good", "/good", []string{task.AllTeams}}, {"bad", "/secret/path", []string{"a", "b"}}}
	s := &stage{Monitor: NewMonitor(settings, slog.New(slog.DiscardHandler))}
	s.inspect = func(_ context.Context, path string) (layout, error) {
		if end := s.hangs.Load(); end != nil && path != "/good" {
			s.stuck.Add(1)
			<-*end
		}
		if s.missing.Load() && path != "/good" {
			return layout{}, errors.New(path + " is missing")
		}
		return layout{stamp: stamp{inode: s.inode.Load()}, binds: []Bind{{Source: path}, {Source: path + "/in", Target: "/in"}}}, nil
	}
	var running sync.WaitGroup
	running.Go(func() { s.Run(t.Context(), func() { s.changes.Add(1) }) })
	t.Cleanup(running.Wait)
	return s
}

func mount(name string) []task.DatasetMount { return []task.DatasetMount{{Name: name, Path: "/data"}} }

func wantUnavailable(t *testing.T, err error) {
	t.Helper()
	failure, ok := errors.AsType[*runtime.Failure](err)
	if !ok || failure.Outcome != task.Interrupted || strings.Contains(failure.Error(), "/secret") {
		t.Errorf("got %v, want a failure that can be retried and names no path", err)
	}
}

func TestAHangingDirectoryWithdrawsOnlyItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		earlier, err := s.Prepare(t.Context(), mount("bad"))
		if err != nil || earlier.Binds[1].Target != "/data/in" {
			t.Fatalf("got %+v, %v", earlier, err)
		}
		told := make(chan error, 1)
		defer earlier.AfterChange(func(withdrawn error) { told <- withdrawn })()
		synctest.Wait()
		end := make(chan struct{})
		s.hangs.Store(&end)
		began := time.Now()
		for range 2 {
			_, err = s.Prepare(t.Context(), mount("bad"))
			wantUnavailable(t, err)
		}
		wantUnavailable(t, <-told)
		if _, err := s.Prepare(t.Context(), mount("good")); err != nil || time.Since(began) != checkTimeout {
			t.Errorf("got %v after %s, want that only the first call has waited", err, time.Since(began))
		}
		time.Sleep(time.Hour)
		if got := s.Describe(); got[0].Problem != "" || !strings.Contains(got[1].Problem, "does not respond") {
			t.Errorf("got %+v", got)
		}
		if s.stuck.Load() != 1 || s.changes.Load() != 1 {
			t.Errorf("got %d stuck inspections and %d changes, want one of each", s.stuck.Load(), s.changes.Load())
		}

		s.hangs.Store(nil)
		close(end)
		time.Sleep(checkEvery + time.Second)
		if _, err := s.Prepare(t.Context(), mount("bad")); err != nil || s.changes.Load() != 2 {
			t.Errorf("got %v after %d changes, want that it is back", err, s.changes.Load())
		}
	})
}

func TestPrepareSeesTheLatestChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		first, _ := s.Prepare(t.Context(), mount("bad"))
		second, _ := s.Prepare(t.Context(), mount("bad"))
		if first.Check(t.Context()) != nil || second.Check(t.Context()) != nil {
			t.Fatal("the mounts are outdated without a change")
		}
		told := make(chan error, 1)
		defer first.AfterChange(func(withdrawn error) { told <- withdrawn })()
		synctest.Wait()
		s.inode.Add(1)
		wantUnavailable(t, first.Check(t.Context()))
		if third, err := s.Prepare(t.Context(), mount("bad")); err != nil || third.Check(t.Context()) != nil {
			t.Errorf("got %v, want that only the earlier mounts are outdated", err)
		}
		if withdrawn := <-told; withdrawn != nil || s.changes.Load() != 0 {
			t.Errorf("got %v, want that a new version withdraws nothing", withdrawn)
		}
		synctest.Wait()
		s.missing.Store(true)
		_, err := s.Prepare(t.Context(), mount("bad"))
		wantUnavailable(t, err)
	})
}

func TestAdmit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		if err := errors.Join(s.Admit(access.TeamOwner("b"), mount("bad")), s.Admit("key", mount("good"))); err != nil {
			t.Error(err)
		}
		wantUnavailable(t, s.Admit(access.TeamOwner("c"), append(mount("good"), mount("bad")...)))
		wantUnavailable(t, s.Admit("a", mount("bad"))) // This is a key that has the name of a team.
		wantUnavailable(t, s.Admit(access.TeamOwner("a"), mount("unknown")))
		wantUnavailable(t, (*Monitor)(nil).Admit("key", mount("good")))
	})
}

// A check that has begun before a swap may have seen the old directory.
func TestPrepareDoesNotTrustACheckInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		synctest.Wait()
		end := make(chan struct{})
		s.hangs.Store(&end)
		time.Sleep(checkEvery + time.Second)
		time.AfterFunc(time.Second, func() { close(end) })
		if _, err := s.Prepare(t.Context(), mount("bad")); err != nil || s.stuck.Load() != 2 {
			t.Errorf("got %v after %d inspections, want a second one", err, s.stuck.Load())
		}
	})
}
