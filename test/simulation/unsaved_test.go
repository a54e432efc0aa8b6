package simulation_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// savedBox returns a running sandbox that has a save.
func (c stored) savedBox(r api.TaskRequest) *api.Sandbox {
	c.T.Helper()
	box := c.idleBox(r)
	_, err := box.Commit(c.T.Context(), "saved")
	c.must(err)
	return box
}

// wantE2B makes a call about a sandbox with the timeout of E2B's SDK.
func (c stored) wantE2B(status int, box *api.Sandbox, call string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	got, body, err := c.Client.PostE2B(ctx, c.Leader(), "/sandboxes/"+box.ID()+"/"+call, "")
	if got != status {
		c.T.Fatalf("%s: got %d %s, %v, want %d", call, got, body, err, status)
	}
}

func TestTheEndOfASandboxNamesItsFailedSavesAndItsOwnTimeout(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		r := api.TaskRequest{OnDeadline: api.OnDeadlinePause, AutoResume: true, Timeouts: api.Timeouts{Run: oneMinute}}
		saved := c.savedBox(r)
		unsaved := c.idleBox(r)
		c.store.Fail(storetest.Down)
		time.Sleep(8 * time.Minute)
		_, rolledBack := saved.Stat(c.T.Context(), "/")
		_, ended := unsaved.Stat(c.T.Context(), "/")
		if !errors.Is(rolledBack, &api.Problem{Code: api.CodeRolledBack}) || ended == nil {
			c.T.Fatalf("got %v and %v", rolledBack, ended)
		}
		for _, reason := range []string{rolledBack.Error(), ended.Error(), c.get(saved.ID()).Paused.Reason} {
			if !strings.Contains(reason, "run timeout of 1m0s") || !strings.Contains(reason, "object store") {
				c.T.Errorf("got %q", reason)
			}
		}
		c.store.Fail(nil)
		c.must(saved.Close(c.T.Context()))
	})
}

func TestAPauseDuringTheLeaseOfALostMachineKeepsTheLastSave(t *testing.T) {
	for name, delay := range map[string]time.Duration{"at once": 0, "declared lost": time.Minute} {
		t.Run(name, func(t *testing.T) {
			withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
				ctx := c.T.Context()
				r := api.TaskRequest{Timeouts: api.Timeouts{Total: 3 * oneMinute}} // The lease outlasts the deadline.
				e2b := c.savedBox(r)
				native := c.savedBox(r)
				unsaved := c.idleBox(r)
				c.Net.Isolate(string(c.Agents[0].ID()))
				time.Sleep(delay)
				c.wantE2B(http.StatusNoContent, e2b, "pause")
				c.wantE2B(http.StatusServiceUnavailable, unsaved, "pause")
				if _, err := native.Pause(ctx); !errors.Is(err, &api.Problem{Code: api.CodeUnreachable}) {
					c.T.Errorf("got %v", err)
				}
				time.Sleep(20 * time.Minute)
				c.Net.HealAll()
				c.Until(time.Minute, "the agent is back", func() bool {
					return c.Leader().Snapshot().Node(c.Agents[0].ID()).AcceptsTasks()
				})
				for _, box := range []*api.Sandbox{e2b, native} {
					_, err := box.Resume(ctx, 0)
					c.must(err)
					if _, err := box.Stat(ctx, "/"); !errors.Is(err, &api.Problem{Code: api.CodeRolledBack}) {
						c.T.Errorf("the first call after the resume: got %v", err)
					}
					c.must(box.Kill(ctx))
				}
			})
		})
	}
}

func TestAPauseIsCompletedWhenItsMachineReturns(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		paused := c.savedBox(api.TaskRequest{})
		resumed := c.savedBox(api.TaskRequest{})
		c.Net.Isolate(string(c.Agents[0].ID()))
		c.wantE2B(http.StatusNoContent, paused, "pause")
		c.wantE2B(http.StatusNoContent, resumed, "pause")
		c.wantE2B(http.StatusCreated, resumed, "connect")
		c.Net.HealAll()
		time.Sleep(2 * time.Minute)
		got := c.get(paused.ID())
		if got.Paused == nil || got.Paused.Cause != api.PauseRequested || got.Rollback != nil {
			c.T.Errorf("got %+v", got)
		}
		c.wantUndisturbed("after the resume", resumed)
		c.must(errors.Join(paused.Close(c.T.Context()), resumed.Close(c.T.Context())))
	})
}

func TestAPauseKeepsASandboxThatWasResumedOnASilentMachine(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		ctx := c.T.Context()
		box := c.idleBox(api.TaskRequest{})
		c.wantE2B(http.StatusNoContent, box, "pause")
		c.Net.Isolate(string(c.Agents[0].ID()))
		_, err := c.Client.Do(ctx, c.Leader(), http.MethodPost, "/v2/tasks/"+box.ID()+"/resume", "", nil, nil)
		c.must(err)
		c.Until(time.Second, "the placement", func() bool { return c.get(box.ID()).State == api.StateAssigned })
		c.wantE2B(http.StatusNoContent, box, "pause")
		time.Sleep(10 * time.Minute)
		if got := c.get(box.ID()); got.Paused == nil || got.Paused.Cause != api.PauseRequested {
			c.T.Errorf("got %+v", got)
		}
		c.Net.HealAll()
		c.must(box.Kill(ctx))
	})
}

func TestAPauseKeepsTheLastSaveBeforeItsMachineIsDeclaredLost(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		ctx := c.T.Context()
		box := c.savedBox(api.TaskRequest{})
		c.Kill(c.Agents[0])
		status, _ := c.Client.Do(ctx, c.Leader(), http.MethodPost, "/v2/tasks/"+box.ID()+"/pause", "", nil, nil)
		if node := c.Leader().Snapshot().Node(c.Agents[0].ID()); status < 500 || node.Status == task.Lost {
			c.T.Fatalf("got the status %d from a node that is %s", status, node.Status)
		}
		time.Sleep(2 * time.Hour)
		if got := c.get(box.ID()); got.Paused == nil {
			c.T.Errorf("the sandbox is %s: %s", got.Status(), got.Reason)
		}
	})
}

func TestAResumeCancelsARetriedPauseThatHasBegun(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		box := c.savedBox(api.TaskRequest{})
		c.Net.Isolate(string(c.Agents[0].ID()))
		c.wantE2B(http.StatusNoContent, box, "pause")
		var begun atomic.Bool
		c.store.Fail(func(_ context.Context, _, name string) error {
			if strings.Contains(name, "image") && !begun.Swap(true) {
				time.Sleep(3 * time.Second)
			}
			return nil
		})
		c.Net.HealAll()
		c.Until(2*time.Minute, "the retry of the pause", begun.Load)
		c.wantE2B(http.StatusCreated, box, "connect")
		time.Sleep(time.Minute)
		c.wantUndisturbed("after the resume", box)
		c.must(box.Close(c.T.Context()))
	})
}
