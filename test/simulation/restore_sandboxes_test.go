package simulation_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// restoreAfter loses the only control node, and starts a restored one after an outage.
func (c stored) restoreAfter(outage time.Duration, b simulation.Backup) *simulation.Control {
	c.Controls[0].Crash()
	time.Sleep(outage)
	restored := c.Restore(b)
	c.Replace(restored)
	restored.Start()
	return restored
}

// pauseAndResume fails if the sandbox has to wait for a lease.
func (c stored) pauseAndResume(id string) {
	c.T.Helper()
	box, began := c.Client.As("user").Sandbox(id), time.Now()
	_, err := box.Pause(c.T.Context())
	c.must(err)
	_, err = box.Resume(c.T.Context(), 0)
	if c.must(err); time.Since(began) > 10*time.Second {
		c.T.Errorf("a pause and a resume took %s", time.Since(began))
	}
}

// wantKept checks that sandboxes run, and have not been started again since the starts were counted.
func (c stored) wantKept(starts map[task.ID]int, boxes map[string]string) {
	c.T.Helper()
	for name, id := range boxes {
		got, err := c.Client.As(simulation.Admin).Get(c.T.Context(), id)
		if c.must(err); got.State != api.StateRunning || !slices.Contains(c.Running(), task.ID(id)) || c.Starts()[task.ID(id)] != starts[task.ID(id)] {
			c.T.Fatalf("the sandbox %q is %s (%s%s), want it in its old container", name, got.State, got.Reason, got.WaitingBecause)
		}
	}
}

func TestARestoreKeepsTheSandboxesThatStillRun(t *testing.T) {
	for _, late := range []int{0, 1} { // the agent that joins last
		withStore(t, simulation.Options{Controls: 1, Agents: 1, Capacity: task.Capacity{MilliCPU: 16000, Memory: 64 << 30}}, func(c stored) {
			const minute = api.Duration(time.Minute)
			ctx, client, boxes := c.T.Context(), c.Client.As("user"), map[string]string{}
			for _, name := range []string{"unchanged", "resumed", "moved", "moved often"} {
				boxes[name] = c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Queue: minute / 6, Paused: minute}}).ID()
			}
			boxes["extended"] = c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Total: 10 * minute}}).ID()
			program := simulation.Script("sleep", "1h")
			program.Timeouts.Run, program.Delivery = 120*minute, api.DeliveryAtMostOnce
			plain := c.submit(program)
			program.Exec = true
			served := c.submit(program)
			closed := c.idleBox(api.TaskRequest{})
			_, err := client.Sandbox(boxes["resumed"]).Pause(ctx)
			c.must(err)
			backup := c.Leader().Backup()

			c.must(closed.Kill(ctx))
			_, err = client.Sandbox(boxes["extended"]).Resume(ctx, 3*time.Hour)
			c.must(err)
			_, err = c.Leader().Drain(c.Agents[0].ID())
			c.must(err)
			c.AddAgent()
			unknown := c.idleBox(api.TaskRequest{}).ID()
			for _, name := range []string{"resumed", "moved", "moved often", "moved often"} {
				c.pauseAndResume(boxes[name])
			}
			time.Sleep(10 * time.Minute)
			starts := c.Starts()
			restored := c.restoreAfter(2*time.Minute, backup)
			c.Net.Cut(restored.Name(), string(c.Agents[late].ID()))
			time.Sleep(time.Minute)
			c.Net.HealAll()
			time.Sleep(time.Minute)
			c.wantKept(starts, boxes)
			c.pauseAndResume(boxes["moved"])

			starts, boxes["with a program"] = c.Starts(), served
			time.Sleep(5 * time.Minute)
			c.wantKept(starts, boxes)
			for _, id := range []string{plain, closed.ID()} {
				if got := c.get(id); got.Outcome != api.OutcomeNodeLost || !strings.Contains(got.Reason, "restored") {
					c.T.Errorf("got %s (%s), want a loss that names the restore", got.Outcome, got.Reason)
				}
			}
			if running := c.Running(); len(running) != len(boxes) || slices.Contains(running, task.ID(unknown)) {
				c.T.Errorf("the engines run %v, want %v", running, boxes)
			}
			c.Until(10*time.Minute, "the pause at the outdated deadline", func() bool { return c.get(boxes["extended"]).Paused != nil })
			c.CheckOverlaps()
		})
	}
}

func TestARecoveryKeepsSandboxes(t *testing.T) {
	withStore(t, simulation.Options{Controls: 3, Agents: 1}, func(c stored) {
		boxes := map[string]string{"box": c.idleBox(api.TaskRequest{}).ID()}
		starts := c.Starts()
		for range 2 {
			c.Recover(c.Leader())
			time.Sleep(6 * time.Minute)
			c.wantKept(starts, boxes)
		}
		c.pauseAndResume(boxes["box"])
		c.CheckOverlaps()
	})
}

func TestASandboxWhoseAgentDoesNotJoinARestoredClusterIsLost(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		unsaved, saved := c.idleBox(api.TaskRequest{}), c.idleBox(api.TaskRequest{})
		_, err := saved.Pause(c.T.Context())
		c.must(err)
		backup := c.Leader().Backup()
		c.pauseAndResume(unsaved.ID())
		_, err = saved.Resume(c.T.Context(), 0)
		c.must(err)
		restored := c.restoreAfter(0, backup)
		c.Net.Cut(restored.Name(), string(c.Agents[0].ID()))
		a := c.AddAgent()
		c.Until(2*time.Minute, "a new agent joins", func() bool { return restored.Snapshot().RegisteredSinceRecovery(a.ID()) })
		c.Until(10*time.Minute, "the saved one resumes", func() bool {
			got, err := c.Client.As("user").Sandbox(saved.ID()).Resume(c.T.Context(), 0)
			return err == nil && got.Node == string(a.ID())
		})
		c.Until(time.Minute, "the other ends", func() bool { return strings.Contains(c.get(unsaved.ID()).Reason, "no agent has come back") })
		c.CheckOverlaps()
	})
}

func TestACopyResumesPausedSandboxesOnlyOnRequest(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		ctx, original := c.T.Context(), c.idleBox(api.TaskRequest{})
		_, err := original.Pause(ctx)
		c.must(err)
		objects := c.store.Names()
		n := c.Copy(c.Leader().Backup())
		n.Start()
		c.AddAgentTo(n)
		time.Sleep(time.Minute)
		if got := n.Snapshot().Task(task.ID(original.ID())); got.Paused == nil {
			c.T.Fatalf("got %+v, want it paused", got.Result)
		}
		box, began := c.Client.API(n).Sandbox(original.ID()), time.Now()
		if _, err = box.Resume(ctx, 0); err != nil || time.Since(began) > 10*time.Second {
			c.T.Fatalf("resume: got %v after %s", err, time.Since(began))
		}
		_, err = box.Pause(ctx)
		c.must(err)
		c.must(box.Kill(ctx))
		time.Sleep(time.Minute)
		for _, name := range objects {
			if !slices.Contains(c.store.Names(), name) {
				c.T.Errorf("the copy has deleted %s", name)
			}
		}
	})
}

func TestARestoreKeepsTheNewerListOfHostsOfASandbox(t *testing.T) {
	for _, restart := range []bool{false, true} {
		withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
			id := c.idleBox(api.TaskRequest{AllowHosts: []string{oldHost}}).ID()
			backup := c.Leader().Backup()
			c.must(c.setHosts(id, newHost))
			c.Controls[0].Crash()
			if restart { // then only the container's record has the list
				c.Kill(c.Agents[0])
				c.Agents[0].Revive()
			}
			c.comeBack(backup)
			time.Sleep(time.Second)
			c.wantOnlyHost(id, newHost)
			c.pauseAndResume(id)
			c.wantOnlyHost(id, newHost)
		})
	}
}

func TestASandboxOutlivesRepeatedRestoresOfOneBackup(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		boxes := map[string]string{"box": c.idleBox(api.TaskRequest{Lease: api.Duration(time.Minute)}).ID()}
		starts, backup := c.Starts(), c.Leader().Backup()
		for range 6 { // the terms of the restored clusters have a random part
			c.comeBack(backup)
			time.Sleep(time.Minute)
			c.wantKept(starts, boxes)
		}
	})
}
