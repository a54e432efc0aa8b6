package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"ecs/test/chaos/check"
	s3 "ecs/test/fake/store"
)

// With an object store, these agents have special parts. The first is like one of an earlier release:
// the leader copies its results, and it is the only one whose spool always has files to damage. The
// disks of the others are deleted now and then. The remaining agents keep theirs until the end, so none
// of their results may be lost.
const unableAgent = "p4"

var wipedAgents = []string{"p2", "p3"}

// storeFaults affect the object store. Agents give up an upload after 10 s.
var storeFaults = []fault{
	{kind: "the object store fails", low: 12 * second, high: 16 * second, make: disturb(s3.Failing)},
	{kind: "the object store hangs", low: 12 * second, high: 16 * second, make: disturb(s3.Hanging)},
	{kind: "the object store throttles", low: 12 * second, high: 16 * second, make: disturb(s3.Throttling)},
	{kind: "the object store loses its answers", low: 2 * second, high: 5 * second, make: disturb(s3.Mute)},
}

var wipeFault = fault{kind: "kill an agent and delete its disk", low: second / 5, high: 2 * second, make: killAndWipe, nodes: wipedAgents}

// disturb returns a fault that puts the store into a state. It returns once a request has met that state. A batch of
// a new stored image begins at the same time.
func disturb(state s3.State) maker {
	return func(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
		store := n.c.objects
		requests := func() (sum int) {
			for _, count := range store.Requests() {
				sum += count
			}
			return sum
		}
		startBatch := func() {}
		if work := n.c.pulls; work != nil {
			if img, err := work.pushToStore(ctx); err == nil { // check.Floor.Pulls fails a run with too few batches.
				startBatch = func() { work.start(img) }
			}
		}
		store.Set(state)
		startBatch()
		before := requests()
		ctx, cancel := context.WithTimeout(ctx, 20*second) // control nodes check the store more often
		defer cancel()
		late := until(ctx, "a request to the store", func() bool { return requests() > before })
		return func() (string, error) {
			defer store.Set(s3.Working)
			if late != nil {
				return "", nil
			}
			return fmt.Sprintf("%d requests", requests()-before), nil
		}, nil
	}
}

func killAndWipe(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
	b.note.Wipes = true
	repair, err := kill(ctx, b, n)
	if err != nil {
		return nil, err
	}
	failed := n.wipe()
	return func() (string, error) {
		bit, err := repair()
		return bit, errors.Join(failed, err)
	}, nil
}

// wipe empties the data directory of an agent that does not run. It spares the files of containers,
// among which there may be mounts.
func (n *node) wipe() error {
	entries, err := os.ReadDir(string(n.disk()))
	for _, e := range entries {
		if e.Name() != "containers" {
			err = errors.Join(err, os.RemoveAll(filepath.Join(string(n.disk()), e.Name())))
		}
	}
	return err
}

// storeLane causes the faults of the store, and deletes the disk of an agent after each. That comes
// either before the leader has copied the agent's results, or after it. The pauses are long enough
// for most tasks to end while the store works.
func (m *nemesis) storeLane(ctx context.Context, rng *rand.Rand, over func() bool) {
	kinds, store := selected(storeFaults, m.only), &node{c: m.c, name: check.StoreTarget}
	wipes := len(selected([]fault{wipeFault}, m.only)) > 0
	wiped := wipeFault.targets(m.c.agents())
	if m.c.pauses { // no sandbox may depend on the disk of any agent
		wiped = m.c.agents()
	}
	var order []int
	for (wipes || len(kinds) > 0) && !over() && ctx.Err() == nil {
		if len(order) == 0 {
			order = rng.Perm(len(kinds))
		}
		if len(kinds) > 0 {
			f := kinds[order[0]]
			order = order[1:]
			m.one(ctx, f, store, f.length(rng), nil)
		}
		pauseFor(ctx, time.Duration(rng.Int64N(int64(8*second))))
		if wipes && !over() {
			if n, err := m.take(ctx, rng, wiped); err == nil {
				m.one(ctx, wipeFault, n, wipeFault.length(rng), nil)
			}
		}
		rest, cancel := context.WithTimeout(ctx, 10*second)
		_ = until(rest, "the end of the faults", over) // usually the pause ends first
		cancel()
	}
}
