package simulation_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// connectE2B begins a call that resumes a sandbox through one control node. giveUp ends that call.
func (c stored) connectE2B(node *simulation.Control, box *api.Sandbox, request string) (giveUp func()) {
	ctx, cancel := context.WithCancel(c.T.Context())
	var call sync.WaitGroup
	call.Go(func() { _, _, _ = c.Client.PostE2B(ctx, node, "/sandboxes/"+box.ID()+"/connect", request) })
	time.Sleep(200 * time.Millisecond) // The simulated clock advances only when the call waits.
	return func() {
		cancel()
		call.Wait()
		time.Sleep(200 * time.Millisecond)
	}
}

func TestACallWithdrawsOnlyItsOwnResume(t *testing.T) {
	o := simulation.Options{Controls: 3, Agents: 1, Capacity: task.Capacity{MilliCPU: 4000, Memory: 1 << 30}}
	withStore(t, o, func(c stored) {
		ctx := c.T.Context()
		large := api.Resources{Memory: 600 << 20}
		box := c.idleBox(api.TaskRequest{Resources: large})
		pause := func() {
			_, err := box.Pause(ctx)
			c.must(err)
		}
		resume := func() {
			_, err := c.Client.Do(ctx, c.Controls[2], "POST", "/v2/tasks/"+box.ID()+"/resume", "", nil, nil)
			c.must(err)
		}
		want := func(status, when string) {
			c.T.Helper()
			if got := c.get(box.ID()); got.Status() != status {
				c.T.Errorf("%s: the sandbox is %s, want %s", when, got.Status(), status)
			}
		}
		pause()
		// E2B's calls wait for 2 s if a program takes the room.
		full := api.TaskRequest{Image: simulation.Script().Image, Command: simulation.Script("sleep", "4m").Command,
			Resources: large}
		program, err := c.Client.As("user").Submit(ctx, full, api.SubmitOptions{})
		c.must(err)
		c.Until(time.Minute, "the program runs", func() bool { return c.get(program.ID).State == api.StateRunning })

		resume()
		c.connectE2B(c.Controls[0], box, "")()
		want(api.StatePending, "after a later caller has given up")

		pause()
		giveUp := c.connectE2B(c.Controls[0], box, "")
		resume()
		giveUp()
		want(api.StatePending, "after an earlier caller has given up")

		pause()
		first := c.connectE2B(c.Controls[0], box, "")
		second := c.connectE2B(c.Controls[1], box, "")
		first()
		want(api.StatePending, "while one of two callers still waits")
		second()
		want(api.StatePaused, "after both callers have given up")
		c.must(box.Kill(ctx))
	})
}

func TestASharedResumeGetsTheLatestDeadlineOfItsCallers(t *testing.T) {
	const brief, long = `{"timeout":10}`, `{"timeout":3600}`
	o := simulation.Options{Controls: 1, Agents: 1, Capacity: task.Capacity{MilliCPU: 4000, Memory: 1 << 30}}
	withStore(t, o, func(c stored) {
		ctx := c.T.Context()
		node := c.Controls[0]
		large := api.Resources{Memory: 600 << 20}
		hour := api.Duration(time.Hour)
		box := c.idleBox(api.TaskRequest{Resources: large, Timeouts: api.Timeouts{Run: 2 * hour, Total: hour}})
		resume := func(request api.ResumeRequest) {
			_, err := c.Client.Do(ctx, node, "POST", "/v2/tasks/"+box.ID()+"/resume", "", request, nil)
			c.must(err)
		}
		// share lets calls resume the sandbox while a program takes its room, and then ends the program.
		share := func(when string, calls func() (giveUp func())) {
			_, err := box.Pause(ctx)
			c.must(err)
			program := c.submit(api.TaskRequest{Image: simulation.Script().Image, Resources: large,
				Command: simulation.Script("sleep", "4m").Command})
			c.Until(time.Minute, "the program runs", func() bool { return c.get(program).State == api.StateRunning })
			defer calls()()
			c.must(c.Client.As("user").Sandbox(program).Kill(ctx))
			time.Sleep(5 * time.Second)
			if got := c.get(box.ID()); got.State != api.StateRunning || time.Until(got.Deadline) < 50*time.Minute {
				c.T.Errorf("%s: the sandbox is %s for %v", when, got.Status(), time.Until(got.Deadline))
			}
		}
		share("after a brief connect has given up", func() func() {
			defer c.connectE2B(node, box, brief)()
			resume(api.ResumeRequest{})
			return func() {}
		})
		share("after a brief connect has joined", func() func() {
			resume(api.ResumeRequest{})
			return c.connectE2B(node, box, brief)
		})
		share("after a long connect has joined", func() func() {
			resume(api.ResumeRequest{DeadlineIn: oneMinute})
			return c.connectE2B(node, box, long)
		})
		c.must(box.Kill(ctx))
	})
}
