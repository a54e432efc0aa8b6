package simulation_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// moving is a cluster that begins with one agent, which is to go.
type moving struct {
	stored
	old *simulation.Agent
}

func withLeavingAgent(t *testing.T, controls int, f func(moving)) {
	t.Helper()
	o := simulation.Options{Controls: controls, Agents: 1, Capacity: task.Capacity{MilliCPU: 4000, Memory: 64 << 30}}
	withStore(t, o, func(c stored) { f(moving{c, c.Agents[0]}) })
}

func (c moving) task(id task.ID) *task.Task { return c.Leader().Snapshot().Task(id) }

// place submits a task, and waits until it has reached a state.
func (c moving) place(owner string, r api.TaskRequest, state task.State) task.ID {
	c.T.Helper()
	client := c.Client.As(owner)
	defer client.Close()
	t, err := client.Submit(c.T.Context(), r, api.SubmitOptions{})
	c.must(err)
	c.Until(time.Minute, "the task is placed", func() bool { return c.task(task.ID(t.ID)).State == state })
	return task.ID(t.ID)
}

func (c moving) sandbox(owner string) task.ID {
	c.T.Helper()
	return c.place(owner, api.TaskRequest{Image: "fake:1", Idle: true}, task.Running)
}

// leave has the old agent leave, and checks how long that takes.
func (c moving) leave(cause error, within time.Duration) {
	c.T.Helper()
	c.old.BeginLeave(cause)
	c.awaitGoodbye(within)
}

func (c moving) awaitGoodbye(within time.Duration) {
	c.T.Helper()
	c.Until(within, "the agent has left", func() bool {
		return c.Leader() != nil && c.Leader().Snapshot().Node(c.old.ID()).Status == task.Left
	})
	c.Until(time.Minute, "the agent has ended", func() bool { return !c.old.Up() })
}

// wantMoved adds an agent, and checks that the sandboxes continue there.
func (c moving) wantMoved(ids ...task.ID) {
	c.T.Helper()
	for _, id := range ids {
		if all := c.old.Status().Moves; !slices.Contains(all, agent.Move{Task: id, Owner: c.task(id).Owner}) {
			c.T.Fatalf("the agent does not report %s as saved: %+v", id, all)
		}
	}
	next := c.AddAgent()
	for _, id := range ids {
		c.Until(time.Minute, "the sandbox runs again", func() bool { return c.task(id).State == task.Running })
		if t := c.task(id); t.Moves != 1 || t.Live().Node != next.ID() || t.PauseError != "" {
			c.T.Errorf("got %+v, want one move to %s", t, next.ID())
		}
	}
}

// wantLost checks that the operator and the owner get the reason.
func (c moving) wantLost(id task.ID, why string) {
	c.T.Helper()
	if all := c.old.Status().Moves; !slices.ContainsFunc(all, func(m agent.Move) bool { return m.Task == id && strings.Contains(m.Failure, why) }) {
		c.T.Errorf("the agent reports %+v, want %s with %q", all, id, why)
	}
	if t := c.task(id); t.Result == nil || t.Result.Outcome != task.NodeLost || !strings.Contains(t.PauseError, why) {
		c.T.Errorf("got %+v and %q, want node_lost and %q", t.Result, t.PauseError, why)
	}
}

func TestSandboxesMoveHoweverTheirAgentLeaves(t *testing.T) {
	for name, cause := range map[string]error{"for good": agent.ErrForGood, "stopped": nil, "preempted": &agent.Preempt{Within: 30 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			withLeavingAgent(t, 3, func(c moving) {
				ids := []task.ID{c.sandbox("ann"), c.sandbox("ann"), c.sandbox("bob")}
				began, deadline := time.Now(), c.task(ids[0]).Deadline()
				c.leave(cause, 5*time.Second)
				c.wantMoved(ids...)
				moved := c.task(ids[0])
				if after := moved.Saved.At.Sub(began); (after < time.Second) != (name == "preempted") {
					c.T.Errorf("saved after %s, but the grace period of 1s applies unless the machine is preempted", after)
				}
				if !moved.Deadline().Equal(deadline) {
					c.T.Errorf("the deadline has changed from %s to %s", deadline, moved.Deadline())
				}
			})
		})
	}
}

func TestSandboxesMoveBackToTheOnlyAgent(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		id := c.sandbox("ann")
		c.leave(nil, 5*time.Second)
		c.old.Start()
		c.Until(time.Minute, "the sandbox runs again", func() bool { return c.task(id).State == task.Running })
	})
}

func TestSandboxesMoveOnceTheyHaveStarted(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		c.old.Engine().Slow(10*time.Second, 0)
		slow := c.place("ann", api.TaskRequest{Image: "fake:1", Idle: true}, task.Assigned)
		never := c.place("ann", api.TaskRequest{Image: "hang:1", Idle: true}, task.Assigned)
		c.Until(time.Second, "the agent knows of both", func() bool { return c.old.Status().Running == 2 })
		c.leave(nil, 35*time.Second)
		c.wantLost(never, "still starting")
		c.wantMoved(slow)
	})
}

func TestSandboxesMoveDespitePassingFaults(t *testing.T) {
	for name, fault := range map[string]func(moving){
		"an election": func(c moving) { c.Leader().Crash() },
		"the leader dies during the save": func(c moving) {
			begun := make(chan struct{}, 1)
			c.store.Fail(func(ctx context.Context, operation, name string) error {
				wait.Notify(begun)
				return wait.Sleep(ctx, time.Second)
			})
			<-begun
			c.Leader().Crash()
			c.store.Fail(nil)
		},
		"the store fails": func(c moving) {
			c.store.Fail(storetest.Down)
			time.Sleep(12 * time.Second)
			c.store.Fail(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeavingAgent(t, 3, func(c moving) {
				id := c.sandbox("ann")
				c.old.BeginLeave(nil)
				fault(c)
				c.awaitGoodbye(time.Minute)
				c.wantMoved(id)
			})
		})
	}
}

func TestSandboxesMoveWithoutWaitingForOtherOwners(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		var many []task.ID
		for range 12 {
			many = append(many, c.sandbox("ann"))
		}
		single := c.sandbox("bob")
		plain := c.place("bob", simulation.Script("sleep", "50s"), task.Running)
		c.old.Engine().SlowCopy(8 * time.Second) // the time suffices for one round, with the files of the image
		c.old.BeginLeave(&agent.Preempt{Within: 30 * time.Second})
		c.Until(3*time.Second, "the ordinary task ends", func() bool { return c.old.Status().Running == 13 })
		c.awaitGoodbye(24 * time.Second)
		c.wantLost(many[slices.IndexFunc(many, func(id task.ID) bool { return c.task(id).Moves == 0 })], "20s")
		c.wantMoved(single)
		c.Until(time.Minute, "the ordinary task runs again", func() bool { return c.task(plain).State == task.Running })
	})
}

func TestSandboxesMoveOnlyIfTheirOwnAgentAsksAndLeaves(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		id := c.sandbox("ann")
		attempt := c.task(id).Live().AttemptID(id)
		for caller, want := range map[*simulation.Agent]codes.Code{c.AddAgent(): codes.PermissionDenied, c.old: codes.Unavailable} {
			if err := caller.AskToMove(attempt); status.Code(err) != want || c.task(id).Saved != nil {
				c.T.Errorf("%s got %v, want %s and no move", caller.ID(), err, want)
			}
		}
	})
}

func TestHopelessMovesAreGivenUp(t *testing.T) {
	t.Run("without a store", func(t *testing.T) {
		simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(cluster *simulation.Cluster) {
			c := moving{stored{Cluster: cluster}, cluster.Agents[0]}
			id := c.sandbox("ann")
			c.old.BeginLeave(agent.ErrForGood)
			c.Until(2*time.Second, "the sandbox is named while it runs", func() bool {
				s := c.old.Status()
				return len(s.Moves) == 1 && s.Running == 1 && c.task(id).PauseError != ""
			})
			c.awaitGoodbye(3 * time.Second)
			c.wantLost(id, "store")
		})
	})
	t.Run("with a broken store", func(t *testing.T) {
		withLeavingAgent(t, 1, func(c moving) {
			id, cancelled := c.sandbox("ann"), c.sandbox("ann")
			c.store.Fail(storetest.Down)
			c.old.BeginLeave(agent.ErrForGood)
			time.Sleep(5 * time.Second)
			_, err := c.Client.As("ann").Cancel(c.T.Context(), string(cancelled))
			c.must(err)
			c.awaitGoodbye(2 * time.Minute)
			c.wantLost(id, "store")
			if all := c.old.Status().Moves; len(all) != 1 {
				c.T.Errorf("got %+v, but a cancelled sandbox is no loss", all)
			}
		})
	})
	t.Run("without control nodes", func(t *testing.T) {
		withLeavingAgent(t, 1, func(c moving) {
			c.sandbox("ann")
			c.Controls[0].Crash()
			time.Sleep(20 * time.Second)
			c.old.BeginLeave(nil)
			c.Until(3*time.Second, "the sandbox is given up", func() bool { s := c.old.Status(); return s.Running == 0 && len(s.Moves) == 1 })
		})
	})
}

func TestAPausedSandboxNeedsItsStoreButNoMachine(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		ctx, admin := c.T.Context(), c.Client.As(simulation.Admin)
		key, err := admin.MakeKey(ctx, api.KeyRequest{Name: "ann", Role: api.RoleRun})
		c.must(err)
		id := c.sandbox(key.ID)
		_, err = c.Client.As(key.ID).Sandbox(string(id)).Pause(ctx)
		c.must(err)
		c.leave(agent.ErrForGood, time.Second)
		if info, err := admin.Cluster(ctx); err != nil || info.Demand.Agents != 0 || info.Tasks.Pending != 0 {
			c.T.Errorf("got %+v, %v, want no demand and no waiting task", info, err)
		}
		if _, err := admin.ChangeSettings(ctx, map[string]*string{"object_store": new("")}); err == nil || !strings.Contains(err.Error(), "paused sandboxes") {
			c.T.Errorf("got %v, want a refusal to do without the store", err)
		}
		if _, err := admin.RevokeKey(ctx, key.ID); err != nil || c.task(id).Paused == nil {
			c.T.Errorf("got %v, and the sandbox is %s, want it to outlast its key", err, c.task(id).State)
		}
		_, err = admin.RevokeKeyAndStop(ctx, key.ID)
		c.must(err)
		c.awaitObjects(0, time.Minute, "its files go when the work of its key is stopped")
	})
}
