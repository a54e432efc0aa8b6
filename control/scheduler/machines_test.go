package scheduler

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// countedReads counts how often the reaper reads the state.
type countedReads struct {
	*record
	reads int
}

func (c *countedReads) Snapshot() *state.Snapshot {
	c.reads++
	return c.record.Snapshot()
}

func TestAQueueTimeoutWaitsForAMachine(t *testing.T) {
	const never = 24 * time.Hour
	for name, c := range map[string]struct {
		edit            func(*task.Task)
		growsFor, leads time.Duration // how long a machine is coming, and when the leader begins
		want            time.Duration // when the task ends
	}{
		"an explicit timeout":    {edit: func(t *task.Task) { t.Spec.AwaitMachine = false }, growsFor: never, want: time.Minute},
		"no machine":             {want: time.Minute},
		"too large for the pool": {edit: func(t *task.Task) { t.Spec.Resources.Memory = 9 << 30 }, growsFor: never, want: time.Minute},
		"its owner's quota":      {edit: func(t *task.Task) { t.Owner = "ben" }, growsFor: never, want: time.Minute},
		"a slow machine":         {growsFor: 303 * time.Second, want: 363 * time.Second},
		"a quick machine":        {growsFor: 55 * time.Second, want: 115 * time.Second},
		"a new leader":           {growsFor: 5 * time.Minute, leads: 301 * time.Second, want: 361 * time.Second},
		"a dead scaler":          {growsFor: never, want: 31 * time.Minute},
		"a total limit": {edit: func(t *task.Task) { t.Spec.Timeouts.Total = 93 * time.Second }, growsFor: never,
			want: 93 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, began := &record{T: t, store: state.NewStore(state.Limits{})}, time.Now()
			pool := task.Pool{Name: task.DefaultPool, Max: 1, Zones: []string{"a"},
				Capacity: task.Capacity{MilliCPU: 4000, Memory: 8 << 30}}
			r.apply(began, state.UseLogVersion{LogVersion: state.LogVersionPools})
			if c.growsFor > 0 {
				pool.Starting = []string{"a"}
			}
			r.apply(began, state.SetPools{Pools: task.Pools{pool}})
			waiting := &task.Task{ID: "t1", Owner: "ann", Spec: task.Spec{Image: "a", AwaitMachine: true}.WithDefaults(task.V2, true)}
			if c.edit != nil {
				c.edit(waiting)
			}
			r.apply(began, state.Submit{Task: waiting})
			r.apply(began, state.PutKey{Key: access.Key{ID: "ben", Role: access.Run, Hash: "h", Ceilings: access.Ceilings{MilliCPU: 1}}})

			ctx, stop := context.WithCancel(t.Context())
			var reaper sync.WaitGroup
			counted := &countedReads{record: r}
			reaper.Go(func() {
				time.Sleep(c.leads)
				s := &Scheduler{state: counted, failures: place.NewFailures()}
				_ = s.Reap(ctx, state.UsualRecords)
			})
			for synctest.Wait(); r.Snapshot().Task("t1").State != task.Finished && time.Since(began) < time.Hour; synctest.Wait() {
				if time.Since(began) == c.growsFor {
					pool.Starting = nil
					r.apply(time.Now(), state.SetPools{Pools: task.Pools{pool}})
				}
				time.Sleep(time.Second)
			}
			stop()
			reaper.Wait()
			late := time.Second
			if c.growsFor != never && c.growsFor > c.leads {
				late += maxReapInterval // a change of the pools does not wake the reaper
			}
			if took := time.Since(began); took < c.want || took > c.want+late {
				t.Errorf("%s: the task has ended after %v, want %v", name, took, c.want)
			}
			if counted.reads > 20+int(c.want.Seconds()/2) {
				t.Errorf("%s: the reaper has read the state %d times", name, counted.reads)
			}
		})
	}
}
