package simulation_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

var roomSeeds = flag.Int("room-seeds", 2, "how many seeds the simulation of the room for results runs")

// roomLimit is max_finished in that simulation.
const roomLimit = 24

// Random owners submit waiting calls, detached tasks, batches and schedules, while leaders crash. Odd seeds have a store.
func TestNoPromisedResultGoesEarlyAndNoModestOwnerIsRefused(t *testing.T) {
	for seed := range uint64(*roomSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := simulation.Options{Seed: seed, Agents: 1, MaxFinished: roomLimit, SnapshotEntries: 200}
			if seed%2 == 1 {
				withStore(t, o, func(c stored) { crowd(c.Cluster, seed, true) })
			} else {
				simulation.Bubble(t, o, func(c *simulation.Cluster) { crowd(c, seed, false) })
			}
		})
	}
}

func TestWhichRequestsCountAsReadingAResult(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1}, func(c *simulation.Cluster) {
		ctx, client := c.T.Context(), c.Client.As("ann")
		for name, call := range map[string]struct {
			options api.SubmitOptions
			fetch   func(context.Context, string) (*api.Task, error)
			want    state.RecordKind
		}{
			"a wait in a second call":   {api.SubmitOptions{}, client.Wait, state.Spare},
			"a wait without output":     {api.SubmitOptions{}, client.WaitWithoutOutput, state.Promised},
			"a look at a detached task": {api.SubmitOptions{}, client.Get, state.Promised},
			"polling after a wait":      {api.SubmitOptions{Wait: time.Millisecond}, client.Get, state.Spare},
			"the status after a wait":   {api.SubmitOptions{Wait: time.Millisecond}, client.WaitWithoutOutput, state.Awaited},
		} {
			got, err := client.Submit(ctx, simulation.Script("sleep", "1s", ";", "print", "ok"), call.options)
			if err != nil {
				c.T.Fatal(err)
			}
			time.Sleep(10 * time.Second)
			if _, err := call.fetch(ctx, got.ID); err != nil {
				c.T.Fatal(err)
			}
			time.Sleep(10 * time.Second)
			if kind := state.KindOf(c.Leader().Snapshot().Task(task.ID(got.ID))); kind != call.want {
				c.T.Errorf("%s: got the kind %d, want %d", name, kind, call.want)
			}
		}
	})
}

// Otherwise a busy service whose tasks print much would use up the room for waiting calls.
func TestAnAwaitedTaskWithLongOutputMayGoEarlyAfterItsWait(t *testing.T) {
	waitForLongOutput(t, api.SubmitOptions{Awaited: true}, state.Spare)
}

func TestAWaitThatGetsAPartOfTheOutputDoesNotCountAsReading(t *testing.T) {
	waitForLongOutput(t, api.SubmitOptions{}, state.Promised)
}

// waitForLongOutput checks the kind of a task's record after a wait whose response has only a part of the output.
func waitForLongOutput(t *testing.T, options api.SubmitOptions, want state.RecordKind) {
	simulation.Bubble(t, simulation.Options{Agents: 1}, func(c *simulation.Cluster) {
		ctx, client := c.T.Context(), c.Client.As("ann")
		request := simulation.Script("spew", "2000000")
		request.MaxOutput = 4 << 20
		got, err := client.Submit(ctx, request, options)
		if err != nil {
			c.T.Fatal(err)
		}
		if got, err = client.Wait(ctx, got.ID); err != nil || got.Stdout.Kept != 2000000 {
			c.T.Fatalf("got %v, want more output than a response includes", err)
		}
		time.Sleep(10 * time.Second)
		if kind := state.KindOf(c.Leader().Snapshot().Task(task.ID(got.ID))); kind != want {
			c.T.Errorf("got the kind %d, want %d", kind, want)
		}
	})
}

// crowdOwners appear one after the other, so that the later ones find the room used up.
var crowdOwners = []string{"greedy", "second", "third", "late"}

func crowd(c *simulation.Cluster, seed uint64, hasStore bool) {
	const steps = 200
	w := &crowdedWorld{c: c, random: rand.New(rand.NewPCG(seed, 0)), hasStore: hasStore}
	w.schedule("greedy", "usual", 4, 0)
	w.schedule("second", "asked", 1, 3*time.Minute)
	for step := range steps {
		owner := crowdOwners[w.random.IntN(1+step*len(crowdOwners)/steps)]
		switch choice := w.random.IntN(20); {
		case choice < 8:
			w.submit(owner, api.SubmitOptions{}, w.retention())
		case choice < 10:
			w.submit(owner, api.SubmitOptions{Wait: time.Minute}, w.retention())
		case choice < 11:
			w.submit(owner, api.SubmitOptions{Wait: time.Millisecond}, 0) // which gives up before the result
		case choice < 14:
			w.batch(owner)
		case choice < 15:
			w.delete(owner)
		default:
			w.submit("service", api.SubmitOptions{Wait: time.Minute}, 0)
			w.submit("service", api.SubmitOptions{Awaited: true}, 0)
		}
		if step%70 == 69 {
			leader := c.Leader()
			leader.Crash()
			leader.Restart()
			c.Ready(time.Minute, 3)
		}
		time.Sleep(time.Duration(w.random.IntN(2000)) * time.Millisecond)
		w.check()
	}
	time.Sleep(time.Minute)
	w.check()
	spare := c.Leader().Snapshot().RecordsOf("service", state.Spare).Count
	if w.refusals == 0 || spare > roomLimit {
		c.T.Errorf("got %d refusals and %d results that the service has read, want the limit to have an effect", w.refusals, spare)
	}
}

// crowdedWorld knows what the cluster has promised.
type crowdedWorld struct {
	c        *simulation.Cluster
	random   *rand.Rand
	hasStore bool
	promises []*promisedResult
	refusals int
}

// promisedResult is a task or a batch that must stay for its retention.
type promisedResult struct {
	owner     string
	id        task.ID
	isBatch   bool
	records   int // that count towards the owner's share
	retention time.Duration
	until     time.Time // zero until it is known to have finished
}

func (w *crowdedWorld) retention() time.Duration {
	return []time.Duration{0, 0, time.Minute, 24 * time.Hour}[w.random.IntN(4)]
}

func (w *crowdedWorld) promise(p promisedResult) {
	if p.retention == 0 {
		p.retention = task.DefaultRetention
	}
	w.promises = append(w.promises, &p)
}

func (w *crowdedWorld) submit(owner string, o api.SubmitOptions, retention time.Duration) {
	client, r := w.c.Client.As(owner), simulation.Script("sleep", "100ms")
	r.Retention = api.Duration(retention)
	needsRoom := retention > 0 || o.Wait == 0 && !o.Awaited
	got, err := client.Submit(w.c.T.Context(), r, o)
	if err == nil && o.Awaited {
		got, err = client.Wait(w.c.T.Context(), got.ID)
	}
	switch {
	case err != nil && !needsRoom:
		w.c.T.Fatalf("a waiting call of %s has failed: %v", owner, err)
	case err != nil:
		w.refused(err, owner, false, 1)
	case needsRoom:
		w.promise(promisedResult{owner: owner, id: task.ID(got.ID), records: 1, retention: retention})
	case !got.Finished():
		w.promise(promisedResult{owner: owner, id: task.ID(got.ID)})
	}
}

func (w *crowdedWorld) batch(owner string) {
	r, n := api.BatchRequest{Task: simulation.Script("print"), AllowEmpty: true}, w.random.IntN(6)
	r.Task.Retention = api.Duration(w.retention())
	got, err := w.c.Client.As(owner).SubmitBatch(w.c.T.Context(), r, itemsWith(0, n), "")
	if err != nil {
		w.refused(err, owner, true, n)
		return
	}
	w.promise(promisedResult{owner: owner, id: task.ID(got.ID), isBatch: true, records: n, retention: time.Duration(r.Task.Retention)})
}

func (w *crowdedWorld) schedule(owner, name string, items int, retention time.Duration) {
	r := api.ScheduleRequest{Timing: api.Timing{Cron: "* * * * *"}, BatchRequest: api.BatchRequest{Name: name, Task: simulation.Script("print")}}
	r.Task.Retention = api.Duration(retention)
	if _, err := w.c.Client.As(owner).ScheduleBatch(w.c.T.Context(), r, slices.Values(itemsWith(0, items))); err != nil {
		w.c.T.Fatal(err)
	}
}

// delete deletes the owner's oldest finished result.
func (w *crowdedWorld) delete(owner string) {
	i := slices.IndexFunc(w.promises, func(p *promisedResult) bool {
		return p.owner == owner && p.retention == task.DefaultRetention && !p.until.IsZero()
	})
	if i < 0 {
		return
	}
	var err error
	if client, p := w.c.Client.As(owner), w.promises[i]; p.isBatch {
		err = client.DeleteBatch(w.c.T.Context(), string(p.id))
	} else {
		_, err = client.Remove(w.c.T.Context(), string(p.id))
	}
	if err != nil {
		w.c.T.Fatal(err)
	}
	w.promises = slices.Delete(w.promises, i, i+1)
}

// held returns how many records of tasks or of items an owner is known to hold.
func (w *crowdedWorld) held(owner string, ofBatches bool) (n int) {
	for _, p := range w.promises {
		if p.owner == owner && p.isBatch == ofBatches {
			n += p.records
		}
	}
	return n
}

// refused checks that an owner has deserved the refusal of further records.
func (w *crowdedWorld) refused(err error, owner string, ofBatches bool, more int) {
	w.refusals++
	wanted := w.held(owner, ofBatches) + more
	if ofBatches && owner == "greedy" {
		wanted += 2 * 4 // the newest finished run of its schedule, and an unfinished one
	}
	if !errors.Is(err, &api.Problem{Code: api.CodeNoRoom}) || wanted <= roomLimit/len(crowdOwners) || ofBatches && w.hasStore {
		w.c.T.Fatalf("%s was refused with %d records: %v", owner, wanted, err)
	}
}

// check fails the test if a promise is broken, or if the cluster has promised too much.
func (w *crowdedWorld) check() {
	w.c.Until(time.Minute, "a leader", func() bool { return w.c.Leader() != nil })
	sn := w.c.Leader().Snapshot()
	w.checkSchedules(sn)
	w.promises = slices.DeleteFunc(w.promises, func(p *promisedResult) bool {
		t, b := sn.Task(p.id), sn.Batch(p.id)
		switch {
		case t != nil && t.State == task.Finished:
			p.until = t.FinishedAt.Add(p.retention)
		case b != nil && b.Finished():
			p.until = b.FinishedAt.Add(p.retention)
		}
		gone := t == nil && (b == nil || b.ResultsGone() > 0)
		if gone && (p.until.IsZero() || time.Now().Before(p.until)) {
			w.c.T.Fatalf("a result has gone early: %+v", *p)
		}
		return gone
	})
	tasks := 0
	for _, owner := range crowdOwners {
		tasks += w.held(owner, false)
	}
	// Four owners get at most 1 + 1/2 + 1/3 + 1/4 of the limit. A follower may not know the last request yet.
	if tasks > roomLimit*25/12+len(crowdOwners) {
		w.c.T.Fatalf("the cluster has promised %d results of tasks", tasks)
	}
}

func (w *crowdedWorld) checkSchedules(sn *state.Snapshot) {
	for b := range sn.BatchesNamed("second", "asked") {
		isKnown := slices.ContainsFunc(w.promises, func(p *promisedResult) bool { return p.id == b.ID() })
		if !isKnown && time.Since(b.Template.SubmittedAt) < time.Minute {
			w.promise(promisedResult{owner: "second", id: b.ID(), isBatch: true, records: b.Items, retention: b.Template.Spec.Retention})
		}
	}
	runs := sn.Schedules().Find("greedy", "usual").Runs
	if i := slices.IndexFunc(runs, func(r state.Run) bool { return r.Ends != nil }); i >= 0 {
		if b := sn.Batch(runs[i].Batch); b == nil || b.ResultsGone() > 0 {
			w.c.T.Fatalf("the newest run of a schedule has gone: %+v", runs[i])
		}
	}
}

func TestAScheduleWhoseRunFillsTheRoomDoesNotBlockItself(t *testing.T) {
	simulation.Bubble(t, fewRecords, func(c *simulation.Cluster) {
		w := &crowdedWorld{c: c}
		w.schedule("greedy", "usual", fewRecords.MaxFinished, 0)
		time.Sleep(4*time.Minute + 30*time.Second)
		sn := c.Leader().Snapshot()
		w.checkSchedules(sn)
		runs := sn.Schedules().Find("greedy", "usual").Runs
		if len(runs) < 4 || slices.ContainsFunc(runs, func(r state.Run) bool { return r.Batch == "" }) {
			c.T.Errorf("got the runs %+v, want one for each minute", runs)
		}
		if n := sn.Counts().Finished; n > 2*fewRecords.MaxFinished {
			c.T.Errorf("%d records are left, want the older runs deleted", n)
		}
	})
}
