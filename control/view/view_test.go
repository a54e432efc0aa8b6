package view_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// follower is the state of a node at which a request waits for a task.
type follower struct {
	*state.Store
	t        *testing.T
	catchUp  func() error
	stopping chan struct{}
	cancel   context.CancelFunc
}

func (f *follower) Sync(context.Context) error            { return f.catchUp() }
func (f *follower) CatchUp(context.Context, uint64) error { return f.catchUp() }

func (f *follower) apply(c state.Command) *task.Task {
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(c, time.Now())}})
	if err != nil {
		f.t.Fatal(err)
	}
	out, err := f.Apply(f.Snapshot().Index()+1, entry)
	if err != nil || out[0].Err != nil {
		f.t.Fatal(out, err)
	}
	return out[0].Task
}

func submission() state.Submit { return state.Submit{Task: &task.Task{ID: "t", Owner: "ann"}} }

func (f *follower) submit()     { f.apply(submission()) }
func (f *follower) finish()     { f.apply(state.Stop{Task: "t", Outcome: task.Cancelled}) }
func (f *follower) forget()     { f.apply(state.Forget{Tasks: []task.ID{"t"}}) }
func (f *follower) shutDown()   { close(f.stopping) }
func (f *follower) disconnect() { f.cancel() }
func (f *follower) lag()        { f.catchUp = func() error { f.submit(); return nil } }
func (f *follower) loseLeader() { f.catchUp = func() error { return errors.New("no leader") } }

func TestWhatEndsTheWaitForATask(t *testing.T) {
	type steps []func(*follower)
	submit, finish, shutDown := (*follower).submit, (*follower).finish, (*follower).shutDown
	for name, c := range map[string]struct {
		before, during steps // the wait must not end before the last step
		how            view.Wait
		wantedAfter    time.Duration
		finished, gone bool
		err            error
		took           time.Duration
	}{
		"finished":           {before: steps{submit}, during: steps{finish}, finished: true},
		"not yet applied":    {before: steps{(*follower).lag}, during: steps{finish}, finished: true},
		"unable to catch up": {before: steps{(*follower).loseLeader}, during: steps{submit, finish}, finished: true},
		"deleted":            {before: steps{submit, finish, (*follower).forget}, gone: true, err: &task.Error{Code: task.CodeNotFound}},
		"time up":            {before: steps{submit}, err: view.ErrTimeUp, took: time.Minute},
		"shutdown":           {before: steps{submit}, during: steps{shutDown}, err: view.ErrShuttingDown},
		"through shutdown":   {before: steps{submit}, during: steps{shutDown, finish}, how: view.Wait{ThroughShutdown: true}, finished: true},
		"caller gone":        {before: steps{submit}, during: steps{(*follower).disconnect}, err: context.Canceled},
		"wanted later":       {before: steps{submit}, how: view.Wait{Every: 2 * time.Second}, wantedAfter: 3 * time.Second, took: 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				leader := &follower{Store: state.NewStore(state.Limits{}), t: t}
				committed := leader.apply(submission())
				f := &follower{state.NewStore(state.Limits{}), t, func() error { return nil }, make(chan struct{}), cancel}
				for _, step := range c.before {
					step(f)
				}
				began, v, ended := time.Now(), &view.View{Reader: f, Stopping: f.stopping}, make(chan error, 1)
				c.how.Until = began.Add(time.Minute)
				var got *task.Task
				go func() {
					var err error
					got, err = v.AwaitTask(ctx, committed, c.how, func(*task.Task) bool { return c.wantedAfter > 0 && time.Since(began) >= c.wantedAfter })
					ended <- err
				}()
				for i, step := range c.during {
					if synctest.Wait(); len(ended) > 0 {
						t.Fatalf("the wait has ended before step %d with %v", i, <-ended)
					}
					step(f)
				}
				err := <-ended
				if !errors.Is(err, c.err) || time.Since(began) != c.took {
					t.Errorf("got %v after %s, want %v after %s", err, time.Since(began), c.err, c.took)
				}
				if (got == nil) != c.gone || got != nil && (got.State == task.Finished) != c.finished {
					t.Errorf("got the task %+v", got)
				}
				stopped := c.err == view.ErrShuttingDown
				if view.GaveUp(err) != (stopped || c.err == view.ErrTimeUp) || errors.Is(err, &api.Problem{Code: api.CodeBusy}) != stopped {
					t.Errorf("%v leads to the wrong answer for the caller", err)
				}
			})
		})
	}
}

func TestSyncAppliesTheSettingsOfTheNewState(t *testing.T) {
	f := &follower{Store: state.NewStore(state.Limits{}), t: t}
	f.lag()
	var applied uint64
	v := &view.View{Reader: f, ApplySettings: func() { applied = f.Snapshot().Index() }}
	if err := v.Sync(t.Context()); err != nil || applied != 1 {
		t.Errorf("got %v and the settings of the index %d, want those of 1", err, applied)
	}
}
