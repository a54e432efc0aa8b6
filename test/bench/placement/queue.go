package placement

import (
	"fmt"
	"slices"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// fullNodes is the number of nodes in a Queue. Each runs one task that uses all of it.
const fullNodes = 100

// Queue is a cluster whose nodes are full while tasks wait for them.
type Queue struct {
	cluster
	planner *place.Planner
	owners  int
	next    int
	// How long each operation took.
	submits, cancels, explains []time.Duration
}

// NewQueue returns a Queue with a number of waiting tasks, which belong to a number of owners.
func NewQueue(waiting, owners int) (*Queue, error) {
	q := &Queue{cluster: cluster{store: state.NewStore(state.Limits{MaxPending: 2 * waiting}), now: time.Unix(1_700_000_000, 0)}, owners: owners}
	var commands []state.Command
	for i := range fullNodes {
		commands = append(commands, state.Register{Node: task.Node{ID: task.NodeID(fmt.Sprintf("node%05d", i)), Zone: string(rune('a' + i%3)),
			Capacity: task.Capacity{MilliCPU: 4000, Memory: 16 << 30}}})
	}
	for range fullNodes + waiting {
		commands = append(commands, state.Submit{Task: q.task()})
	}
	if err := q.applyAll(commands); err != nil {
		return nil, err
	}
	q.planner = place.NewPlanner(q.store.Snapshot(), place.Hints{})
	if _, _, err := q.apply(state.Place{Decisions: q.planner.Place(batch)}); err != nil {
		return nil, err
	}
	q.planner.Update(q.store.Snapshot())
	if n := q.store.Snapshot().Counts(); n.Live != fullNodes || n.Pending != waiting {
		return nil, fmt.Errorf("%d tasks run and %d wait, want %d and %d", n.Live, n.Pending, fullNodes, waiting)
	}
	return q, nil
}

func (q *Queue) task() *task.Task {
	q.next++
	spec := task.Spec{Image: "docker.io/library/busybox:1", Resources: task.Resources{MilliCPU: 4000, Memory: 1 << 30}}.WithDefaults(task.V2, false)
	return &task.Task{ID: task.ID(fmt.Sprintf("task%08d", q.next)), Owner: fmt.Sprint("owner", q.next%q.owners), API: task.V2, Spec: spec}
}

// Step submits a task, asks why it waits, and cancels it. It includes what the leader does for
// each, which looks for a node in vain.
func (q *Queue) Step() error {
	t := q.task()
	began := time.Now()
	q.planner.Update(q.store.Snapshot())
	if _, placed := q.planner.Submit(t); placed {
		return fmt.Errorf("task %s was placed on a full node", t.ID)
	}
	if _, _, err := q.apply(state.Submit{Task: t}); err != nil {
		return err
	}
	if err := q.look(); err != nil {
		return err
	}
	submitted := time.Now()
	sn := q.store.Snapshot()
	if _, position := place.Explain(sn, place.Hints{}, t.ID); position != sn.WaitingOf(t.Owner).Tasks {
		return fmt.Errorf("task %s has the position %d, want the last of its owner", t.ID, position)
	}
	explained := time.Now()
	out, _, err := q.apply(state.Stop{Task: t.ID, Outcome: task.Cancelled, Owner: t.Owner})
	if err == nil {
		err = out[0].Err
	}
	if err != nil {
		return fmt.Errorf("cancel task %s: %w", t.ID, err)
	}
	if err := q.look(); err != nil {
		return err
	}
	q.submits, q.explains = append(q.submits, submitted.Sub(began)), append(q.explains, explained.Sub(submitted))
	q.cancels = append(q.cancels, time.Since(explained))
	return nil
}

// look is what the leader's scheduler does after each change of the queue.
func (q *Queue) look() error {
	q.planner.Update(q.store.Snapshot())
	if n := len(q.planner.Place(batch)); n > 0 {
		return fmt.Errorf("%d tasks were placed on full nodes", n)
	}
	return nil
}

// Medians returns the median duration of each operation.
func (q *Queue) Medians() (submit, explain, cancel time.Duration) {
	median := func(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }
	return median(q.submits), median(q.explains), median(q.cancels)
}

// Steps is the number of comparisons that the leader made; see place.Planner.
func (q *Queue) Steps() int { return q.planner.Steps() }
