package warm_test

import (
	"context"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/warm"
)

// counted counts the starts of warm containers.
type counted struct {
	runtime.Runtime
	b *bench
}

func (c counted) StartWarm(ctx context.Context, s runtime.WarmSpec) (runtime.WarmContainer, error) {
	c.b.starts.Add(1)
	return c.Runtime.StartWarm(ctx, s)
}

func TestAKindStaysWarmDuringAndAfterABatch(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		calm := b.Preempt() // some task of the batch is always being started
		batch := func() {
			for range 150 {
				b.run(spec(65 << 20))
				time.Sleep(20 * time.Millisecond)
			}
		}
		batch()
		b.expect(spec(64<<20), warm.First)
		for range 5 {
			batch()
			b.expect(spec(64<<20), warm.Hit)
		}
		calm()
		time.Sleep(5 * time.Second)
		b.wantWarm(8)
		b.expect(spec(64<<20), warm.Hit)
	})
}

// The stream has far more shapes than the pool remembers, and each has more demand than the one that repeats.
func TestAStreamOfKindsTakesNothingAway(t *testing.T) {
	for name, stream := range map[string]struct {
		owner string
		times int
	}{"single tasks": {owner, 1}, "another owner's single tasks": {"other", 1}, "another owner's repeated tasks": {"other", 3}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 8, func(b *bench) {
				b.learn(spec(64 << 20))
				time.Sleep(time.Minute)
				b.runAs(stream.owner, spec(64<<20)) // that does not make the shape the stream's
				for i := range int64(400) {
					for range stream.times {
						b.runAs(stream.owner, spec(65<<20+i))
					}
					time.Sleep(250 * time.Millisecond)
				}
				b.expect(spec(64<<20), warm.Hit)
				if n := b.starts.Load(); n > 40 {
					t.Errorf("400 shapes have caused %d starts, want a few for each slot", n)
				}
			})
		})
	}
}

func TestAKindBecomesWarmBesideAnotherOwnersStream(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		for i := range int64(900) {
			b.runAs("other", spec(65<<20+i))
			b.runAs("other", spec(65<<20+i))
			if i == 100 || i == 800 {
				b.run(spec(64 << 20))
			}
			time.Sleep(10 * time.Millisecond)
		}
		b.expect(spec(64<<20), warm.Hit)
	})
}

// The slots can't be divided evenly, and each task makes its kind the one with the most demand.
func TestKindsThatTakeTurnsDoNotReplaceEachOthersContainers(t *testing.T) {
	for _, kinds := range []int64{3, 5, 7} {
		inBubble(t, 8, func(b *bench) {
			const n = 200
			for i := range int64(n) {
				b.run(spec(64<<20 + i%kinds))
				time.Sleep(time.Second)
			}
			if starts := b.starts.Load(); starts > n+n/10 {
				t.Errorf("%d tasks of %d kinds have caused %d starts, want about one each", n, kinds, starts)
			}
		})
	}
}
