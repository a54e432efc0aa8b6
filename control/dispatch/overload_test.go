package dispatch

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

func TestHeartbeatsDoNotWaitForASlowLog(t *testing.T) {
	leading(t, func(b *bench) {
		a := b.connect("a1", 0)
		b.log.slowDown(20 * time.Second)
		const beats = 25
		for n := range uint64(beats) {
			a.in <- &ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Heartbeat{Heartbeat: &ecsv1.Heartbeat{Number: n + 1, Unfit: "the disk is full"}}}
			time.Sleep(task.Heartbeat)
		}
		if answers := got(a, (*ecsv1.ControlMessage).GetHeartbeat); len(answers) != beats {
			t.Errorf("got %d answers to %d heartbeats", len(answers), beats)
		}
		if n := b.log.store.Snapshot().Node("a1"); n.Status != task.Ready || n.Unfit != "the disk is full" || len(when[state.SetNode](b.log)) != 1 {
			t.Errorf("got %+v, want a ready node whose report was committed once", n)
		}
	})
}

func TestTheNodesOfALostZoneAreDeclaredLostTogether(t *testing.T) {
	leading(t, func(b *bench) {
		const agents, commit = 100, 200 * time.Millisecond
		for i := range agents {
			b.connect(fmt.Sprint("a", i), 0)
		}
		b.log.slowDown(commit)
		time.Sleep(task.DefaultLease + task.LeaseMargin + 2*commit)
		if lost := len(when[state.LoseNode](b.log)); lost != agents {
			t.Errorf("got %d of %d nodes declared lost", lost, agents)
		}
	})
}

func TestTheQuestionWhoLeadsChangesNothing(t *testing.T) {
	leading(t, func(b *bench) {
		a := b.connect("a1", 0)
		epoch := b.epoch("a1")
		answers := got(b.connect("a1", rpc.QuestionEpoch), (*ecsv1.ControlMessage).GetRefused)
		if len(answers) != 1 || !answers[0].GetExpired() {
			t.Errorf("got %v, want the refusal of an expired epoch", answers)
		}
		a.beat(1)
		time.Sleep(task.Heartbeat)
		if len(got(a, (*ecsv1.ControlMessage).GetHeartbeat)) != 1 || b.epoch("a1") != epoch {
			t.Error("the question has ended the agent's session or its registration")
		}
	})
}

// follower is the view of a control node that does not lead.
type follower struct {
	mu      sync.Mutex
	leader  string
	silent  time.Duration
	changed chan struct{}
}

func (f *follower) Leadership() (uint64, bool, <-chan struct{}) { return 0, false, nil }
func (f *follower) LastContact() time.Duration                  { return f.silent }

func (f *follower) LeaderChanged() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

func (f *follower) leaderAddr() (id, addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader, f.leader
}

func (f *follower) learn(leader string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.changed)
	f.leader, f.changed = leader, make(chan struct{})
}

func TestAHelloWaitsForTheEndOfAnElection(t *testing.T) {
	const step = 100 * time.Millisecond
	for _, c := range []struct {
		name   string
		leader string
		silent time.Duration
		learns []string // one after each step
		want   time.Duration
	}{
		{name: "the leader is well", leader: "c1", silent: step},
		{name: "the leader is silent, and then replaced", leader: "c1", silent: 4 * step, learns: []string{"", "c2"}, want: 2 * step},
		{name: "the leader stays silent", leader: "c1", silent: 4 * step, want: holdHello},
		{name: "nobody is elected", want: holdHello},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &follower{leader: c.leader, silent: c.silent, changed: make(chan struct{})}
			var election sync.WaitGroup
			defer election.Wait()
			election.Go(func() {
				for _, leader := range c.learns {
					time.Sleep(step)
					f.learn(leader)
				}
			})
			began := time.Now()
			New(Config{Election: f, LeaderAddr: f.leaderAddr}).awaitElection(context.Background())
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: the Hello waited for %s, want %s", c.name, took, c.want)
			}
		})
	}
}

func TestADelayedRegistrationDoesNotEndALaterOne(t *testing.T) {
	leading(t, func(b *bench) {
		register := func(replaces uint64) *fakeAgent {
			return b.hello(&ecsv1.Hello{Node: &ecsv1.Node{Id: "a1", Zone: "z"}, Replaces: &replaces})
		}
		register(0)
		first := b.epoch("a1")
		a := register(first)
		second := b.epoch("a1")
		answers := got(register(first), (*ecsv1.ControlMessage).GetRefused)
		if second == first || len(answers) != 1 || answers[0].GetReplace() != second || answers[0].GetExpired() {
			t.Fatalf("got the epochs %d and %d, and then %v; want the second epoch in the answer", first, second, answers)
		}
		a.beat(1)
		time.Sleep(2 * lookEvery)
		if len(got(a, (*ecsv1.ControlMessage).GetHeartbeat)) != 1 || b.epoch("a1") != second || len(when[state.LoseNode](b.log)) > 0 {
			t.Error("the delayed hello has ended the later session or its registration")
		}
	})
}
