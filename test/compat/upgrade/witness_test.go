//go:build full

package upgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
)

// witness records from the engine's events when containers of tasks started and ended,
// independent of the cluster.
type witness struct {
	stop  context.CancelFunc
	ended chan struct{}
	runs  map[string][]*execution // by task, in the order of their start
	of    map[string]*execution   // by container
	err   error
}

// execution is the run of one container. Times are nanoseconds of Unix time; 0: not yet.
type execution struct {
	attempt      string
	began, ended int64
}

func (c *cluster) watch(ctx context.Context) *witness {
	ctx, stop := context.WithCancel(ctx)
	w := &witness{stop: stop, ended: make(chan struct{}), runs: make(map[string][]*execution), of: make(map[string]*execution)}
	told, failed := engine.Events(ctx, events.ListOptions{Filters: filters.NewArgs(
		filters.Arg("type", "container"), filters.Arg("event", "start"), filters.Arg("event", "die"), filters.Arg("label", "ecs.cluster="+c.Cluster))})
	go func() {
		defer close(w.ended)
		for {
			select {
			case e := <-told:
				w.note(e)
			case err := <-failed:
				if ctx.Err() == nil {
					w.err = fmt.Errorf("watch the engine: %w", err)
				}
				return
			}
		}
	}()
	return w
}

func (w *witness) note(e events.Message) {
	about := e.Actor.Attributes
	if about["ecs.task"] == "" {
		return
	}
	if e.Action == events.ActionStart {
		run := &execution{attempt: about["ecs.attempt"], began: e.TimeNano}
		w.of[e.Actor.ID] = run
		w.runs[about["ecs.task"]] = append(w.runs[about["ecs.task"]], run)
	} else if run := w.of[e.Actor.ID]; run != nil {
		run.ended = e.TimeNano
	}
}

// check ends the recording. No task may have run twice at the same time, or again after
// its result was recorded, and each task with a result must have run.
func (w *witness) check(t *testing.T, l *load) {
	t.Helper()
	w.stop()
	<-w.ended
	if w.err != nil {
		t.Fatal(w.err)
	}
	again := 0
	for _, id := range slices.Sorted(maps.Keys(l.results)) {
		runs, attempts := w.runs[id], l.results[id].Attempts
		if len(runs) == 0 || len(runs) > len(attempts) {
			t.Errorf("task %s ran %d times, but has %d recorded attempts", id, len(runs), len(attempts))
		}
		for i := 1; i < len(runs); i++ {
			again++
			if before := runs[i-1]; before.ended == 0 || runs[i].began < before.ended {
				t.Errorf("task %s ran twice at the same time: attempts %s and %s", id, before.attempt, runs[i].attempt)
			}
		}
		for i, a := range attempts {
			if i > 0 {
				t.Logf("task %s: attempt %d after one that ended as %s (%s)", id, a.Number, attempts[i-1].Outcome, attempts[i-1].Reason)
			}
			if i < len(attempts)-1 && a.ExitCode != nil {
				t.Errorf("task %s ran again after attempt %d had its result, exit code %d", id, a.Number, *a.ExitCode)
			}
		}
	}
	t.Logf("%d tasks have their result, %d ran again, %d requests were repeated", len(l.results), again, l.repeats)
}

// nothingLeft checks that the engine has no containers of the cluster.
func nothingLeft(ctx context.Context, t *testing.T, name string) {
	t.Helper()
	left, err := engine.ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("label", "ecs.cluster="+name))})
	if err != nil || len(left) > 0 {
		t.Errorf("left in the engine: %d containers, %v", len(left), err)
	}
}
