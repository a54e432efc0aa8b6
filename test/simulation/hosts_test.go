package simulation_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

const oldHost, newHost = "old.example", "new.example"

// withOldHost returns a task that may reach oldHost, and whose lease outlasts the faults of these tests.
func withOldHost(script string) api.TaskRequest {
	req := simulation.Script(strings.Fields(script)...)
	req.AllowHosts, req.Lease = []string{oldHost}, api.Duration(5*time.Minute)
	return req
}

// setHosts tries once to change a list.
func (c stored) setHosts(id string, hosts ...string) error {
	_, err := c.Client.API(c.Leader()).Sandbox(id).SetAllowedHosts(c.T.Context(), hosts)
	return err
}

// reaches reports whether the live attempt of a task can reach a host.
func (c stored) reaches(id, host string) bool {
	t := c.Leader().Snapshot().Task(task.ID(id))
	return slices.ContainsFunc(c.Agents, func(a *simulation.Agent) bool { return a.Engine().Reach(t.Live().AttemptID(t.ID), host) })
}

func (c stored) wantOnlyHost(id, want string) {
	c.T.Helper()
	for _, host := range []string{oldHost, newHost} {
		if got := c.reaches(id, host); got != (host == want) {
			c.T.Errorf("the task should reach only %q, and for %s got %v", want, host, got)
		}
	}
}

func (c stored) awaitState(id string, want task.State) {
	c.T.Helper()
	c.Until(2*time.Minute, "the state "+want.String(), func() bool { return c.Leader().Snapshot().Task(task.ID(id)).State == want })
}

func (c stored) wantRefused(id, host string) {
	c.T.Helper()
	got, err := c.Client.As("user").Sandbox(id).Network(c.T.Context())
	if c.must(err); len(got.RefusedHosts) != 1 || got.RefusedHosts[0].Host != host {
		c.T.Errorf("got %+v, want only %s refused", got, host)
	}
}

func TestRefusedHostsAreShownLiveAndAfterEveryEnd(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		for outcome, rest := range map[task.Outcome]string{task.Exited: "exit 1", task.OOMKilled: "oom", task.TimedOut: "sleep 1h", task.Cancelled: "sleep 1h"} {
			req := withOldHost("reach old.example new.example ; sleep 5s ; " + rest)
			req.Timeouts.Run = api.Duration(10 * time.Second)
			id := c.submit(req)
			c.awaitState(id, task.Running)
			c.wantRefused(id, newHost)
			if outcome == task.Cancelled {
				c.must(c.Client.As("user").Sandbox(id).Close(c.T.Context()))
			}
			if got := c.finished(id); task.Outcome(got.Outcome) != outcome || len(got.RefusedHosts) != 1 {
				c.T.Errorf("%s: got %+v", outcome, got)
			}
			c.wantRefused(id, newHost)
		}
	})
}

func TestANewListHoldsAtEveryStageOfATask(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		whole := withOldHost("reach old.example new.example")
		whole.Image, whole.Resources.CPU = "slow:1", 1000
		pulling, waiting := c.submit(whole), c.submit(whole)
		time.Sleep(time.Second)
		c.must(c.setHosts(pulling, newHost), c.setHosts(waiting, newHost))
		c.awaitState(waiting, task.Pending)
		c.awaitState(waiting, task.Finished)
		c.wantRefused(pulling, oldHost)
		c.wantRefused(waiting, oldHost)

		failing := withOldHost("reach old.example new.example ; sleep 5s ; exit 1")
		failing.Retry.Program = 1
		retried := c.submit(failing)
		c.awaitState(retried, task.Running)
		c.must(c.setHosts(retried, newHost))
		c.awaitState(retried, task.Finished)
		c.wantRefused(retried, oldHost)

		c.Agents[0].Engine().Slow(2*time.Second, 2*time.Second)
		stubborn := withOldHost("trap 1h ; sleep 1h")
		stubborn.Image = "cold:1"
		id := c.submit(stubborn)
		time.Sleep(time.Second) // its container is being made with the old list
		c.must(c.setHosts(id, newHost))
		c.wantOnlyHost(id, newHost)

		c.awaitState(id, task.Running)
		_, err := c.Client.Do(c.T.Context(), c.Leader(), "POST", "/v2/tasks/"+id+"/cancel", "", nil, nil)
		time.Sleep(time.Second) // it is in its grace period
		c.must(err, c.setHosts(id, oldHost))
		c.wantOnlyHost(id, oldHost)
		c.finished(id)
	})
}

func TestResumesForksAndMovesUseTheNewestList(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 2}, func(c stored) {
		ctx, box := c.T.Context(), c.idleBox(api.TaskRequest{AllowHosts: []string{oldHost}})
		id := box.ID()
		_, err := box.Pause(ctx)
		c.must(err, c.setHosts(id, newHost))
		_, err = box.Resume(ctx, 0)
		c.must(err)
		c.wantOnlyHost(id, newHost)

		for _, a := range c.Agents {
			a.Engine().SlowCopy(3 * time.Second)
		}
		changed := make(chan error, 1)
		changeDuringSave := func(host string) { time.AfterFunc(time.Second, func() { changed <- c.setHosts(id, host) }) }
		changeDuringSave(oldHost)
		forks, err := box.Fork(ctx, api.ForkRequest{Count: 1})
		c.must(err, <-changed)
		c.awaitState(forks[0].ID(), task.Running)
		c.wantOnlyHost(forks[0].ID(), oldHost)

		_, err = c.Leader().Drain(task.NodeID(c.get(id).Node))
		c.must(err)
		changeDuringSave(newHost)
		_, err = c.Client.As(simulation.Operator).Move(ctx, id)
		c.must(err, <-changed)
		c.awaitState(id, task.Running)
		c.wantOnlyHost(id, newHost)
		c.must(box.Kill(ctx), forks[0].Kill(ctx))
	})
}

func TestAnUnconfirmedListArrivesByItself(t *testing.T) {
	for name, fault := range map[string]func(stored, *simulation.Agent) (repair func()){
		"the agent is dead": func(c stored, a *simulation.Agent) func() {
			c.Kill(a)
			return a.Revive
		},
		"the runtime fails": func(_ stored, a *simulation.Agent) func() {
			a.Engine().SetDown(errors.New("down"))
			return func() { a.Engine().SetDown(nil) }
		},
		"the agent restarts and cannot adopt": func(c stored, a *simulation.Agent) func() {
			c.Kill(a)
			a.Engine().SetDown(errors.New("down"))
			a.Revive()
			return func() { a.Engine().SetDown(nil) }
		},
		"the leader crashes before it has reached the agent": func(c stored, a *simulation.Agent) func() {
			c.Net.Isolate(string(a.ID()))
			return func() { c.Leader().Crash(); c.Net.HealAll() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStore(t, simulation.Options{Agents: 1}, func(c stored) {
				id := c.submit(withOldHost("sleep 4m"))
				c.awaitState(id, task.Running)
				repair := fault(c, c.Agents[0])
				if err := c.setHosts(id, newHost); !errors.Is(err, &api.Problem{Code: api.CodeUnreachable}) {
					c.T.Errorf("got %v, want that the node is unreachable", err)
				}
				c.wantOnlyHost(id, oldHost)
				repair()
				c.Until(time.Minute, "the list arrives", func() bool { return c.Leader() != nil && c.reaches(id, newHost) })
				c.wantOnlyHost(id, newHost)
				if got := len(c.Agents[0].Engine().History()); got != 1 {
					c.T.Errorf("got %d runs, want 1", got)
				}
			})
		})
	}
}

func TestARestartedAgentDoesNotReturnToTheListOfTheAssignment(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		req, a := withOldHost("sleep 4m"), c.Agents[0]
		req.Image = "slow:1"
		id := c.submit(req)
		time.Sleep(time.Second)
		c.must(c.setHosts(id, newHost))
		c.awaitState(id, task.Running)
		c.Kill(a)
		c.Net.Isolate(string(a.ID())) // the leader would correct it
		a.Revive()
		time.Sleep(5 * time.Second)
		c.wantOnlyHost(id, newHost)
		c.Net.HealAll()
	})
}

func TestConcurrentListsEndWithTheLogAndTheAgentAgreeing(t *testing.T) {
	withStore(t, simulation.Options{Agents: 1}, func(c stored) {
		id := c.submit(withOldHost("sleep 4m"))
		c.awaitState(id, task.Running)
		var changing sync.WaitGroup
		hosts, errs := make([]string, 5), make([]error, 5)
		for i := range hosts {
			hosts[i] = fmt.Sprintf("h%d.example", i)
			changing.Go(func() {
				_, errs[i] = c.Client.API(c.Controls[i%3]).Sandbox(id).SetAllowedHosts(c.T.Context(), hosts[i:i+1])
			})
		}
		changing.Wait()
		c.must(errs...)
		reached := slices.DeleteFunc(hosts, func(host string) bool { return !c.reaches(id, host) })
		if want := c.Leader().Snapshot().Task(task.ID(id)).Spec.AllowHosts; !slices.Equal(reached, want) {
			c.T.Errorf("the task reaches %v, and the log has %v", reached, want)
		}
	})
}
