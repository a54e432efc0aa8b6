package view_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/task"
)

func TestReadersShareOneQuestionAndOutlastASilentAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &follower{Store: state.NewStore(state.Limits{}), t: t}
		f.apply(state.Register{Node: task.Node{ID: "n", Name: "n", Zone: "z", Capacity: task.Capacity{MilliCPU: 4000, Memory: 4 << 30}}})
		f.apply(state.Submit{Task: &task.Task{ID: "t", Owner: "ann", API: task.V2, Spec: task.Spec{Image: "large:1"}.WithDefaults(task.V2, false)}})
		id := task.AttemptID{Task: "t", Attempt: 1, Epoch: f.Snapshot().Node("n").Epoch}
		f.apply(state.Place{Decisions: []state.Decision{{Task: "t", Attempt: 1, Node: "n", Epoch: id.Epoch}}})

		var asked atomic.Int32
		hangs := false
		v := &view.View{Reader: f, Downloads: view.NewDownloads(func(ctx context.Context, _ *task.Node) (map[task.AttemptID]task.Download, error) {
			if asked.Add(1); hangs {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return map[task.AttemptID]task.Download{id: {Done: 1, Total: 4}}, nil
		})}
		type counts struct{ asked, told, delayed int32 }
		read := func(what string, after time.Duration, want counts) {
			t.Helper()
			time.Sleep(after)
			var told, delayed atomic.Int32
			var readers sync.WaitGroup
			began := time.Now()
			for range 100 {
				readers.Go(func() {
					if p := v.ImageProgress(t.Context(), f.Snapshot().Task("t")); p != nil && p.Percent() == 25 {
						told.Add(1)
					}
					if time.Since(began) > 0 {
						delayed.Add(1)
					}
				})
			}
			readers.Wait()
			if got := (counts{asked.Swap(0), told.Load(), delayed.Load()}); got != want || time.Since(began) > 200*time.Millisecond {
				t.Errorf("%s: got %+v after %s, want %+v", what, got, time.Since(began), want)
			}
		}
		read("just placed", 0, counts{})
		read("waiting", time.Second, counts{asked: 1, told: 100})
		hangs = true
		read("the agent hangs", time.Second, counts{asked: 1, told: 100, delayed: 100})
		read("soon after", time.Second, counts{told: 100})
		read("it still hangs", 4*time.Second, counts{asked: 1, delayed: 1})
		hangs = false
		read("it is back", time.Minute, counts{asked: 1, told: 100})
		id.Attempt = 2
		read("another attempt's download", time.Second, counts{asked: 1})
		id.Attempt = 1
		f.apply(state.Progress{AttemptID: id, StartedAt: time.Now()})
		read("running", time.Second, counts{})
	})
}
