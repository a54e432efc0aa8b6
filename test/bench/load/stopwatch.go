package main

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"ecs/test/harness/disk"
)

// cost is the time of a step, and how much a node's disk and the object store have grown for it.
type cost struct {
	Seconds  float64 `json:"s"`
	NodeMiB  float64 `json:"node_mib"`
	StoreMiB float64 `json:"store_mib"`
	Rounds   int     `json:"rounds"`
}

// typical returns the median time and the largest growth of several rounds.
func typical(rounds []cost) cost {
	sorted := slices.SortedFunc(slices.Values(rounds), func(a, b cost) int { return cmp.Compare(a.Seconds, b.Seconds) })
	all := cost{Seconds: sorted[len(sorted)/2].Seconds, Rounds: len(rounds)}
	for _, c := range rounds {
		all.NodeMiB, all.StoreMiB = max(all.NodeMiB, c.NodeMiB), max(all.StoreMiB, c.StoreMiB)
	}
	return all
}

// step is a piece of work of a stopwatch.
type step func(context.Context) error

// stopwatch runs and times steps that write many files. After a step has failed it runs no others, and err has the reason.
type stopwatch struct {
	settleWithin             time.Duration
	engine, agentData, store string // the directories whose growth counts
	nodeMiB, storeMiB        float64
	err                      error
}

// do runs steps without timing them.
func (s *stopwatch) do(ctx context.Context, steps ...step) {
	for _, next := range steps {
		if s.err == nil {
			s.err = next(ctx)
		}
	}
}

// time times the steps together, once the machine has finished earlier work.
func (s *stopwatch) time(ctx context.Context, steps ...step) cost {
	s.do(ctx, s.settle)
	began := time.Now()
	s.do(ctx, steps...)
	return cost{Seconds: time.Since(began).Seconds(), Rounds: 1}
}

// timeAndWeigh also returns the growth since the last weighing, which includes what ECS has done ahead of the steps.
func (s *stopwatch) timeAndWeigh(ctx context.Context, steps ...step) cost {
	c, node, store := s.time(ctx, steps...), s.nodeMiB, s.storeMiB
	s.do(ctx, s.weigh)
	c.NodeMiB, c.StoreMiB = s.nodeMiB-node, s.storeMiB-store
	return c
}

func (s *stopwatch) weigh(context.Context) error {
	engine, errEngine := disk.Usage(s.engine)
	agent, errAgent := disk.Usage(s.agentData)
	store, err := disk.Usage(s.store)
	s.nodeMiB, s.storeMiB = float64(engine+agent)/(1<<20), float64(store)/(1<<20)
	return errors.Join(errEngine, errAgent, err)
}

// settle writes all files to the disk, and waits until less than a third of a core is busy.
func (s *stopwatch) settle(ctx context.Context) error {
	const look = 200 * time.Millisecond
	unix.Sync()
	for began := time.Now(); time.Since(began) < s.settleWithin; {
		before := idleSeconds()
		if err := pause(ctx, look); err != nil || (idleSeconds()-before)/look.Seconds() > float64(runtime.NumCPU())-1.0/3 {
			return err
		}
	}
	if s.settleWithin > 0 {
		warn("the machine is still busy after %s, so the next step may seem too slow", s.settleWithin)
	}
	return nil
}
