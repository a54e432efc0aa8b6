package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

const complaint = "FATAL: db password expired"

// failingOnce submits a task that prints so many bytes and fails. It returns when the task waits for its retry.
func failingOnce(c *simulation.Cluster, stdout int) (id string, ranOn *simulation.Agent) {
	c.T.Helper()
	req := simulation.Script("spew", fmt.Sprint(stdout), ";", "eprint", complaint, ";", "exit", "3")
	req.Retry, req.Retention = api.Retry{Program: 1, Backoff: api.Duration(2 * time.Minute)}, api.Duration(time.Minute)
	id, err := c.Client.Submit(context.Background(), "", req)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Until(time.Minute, "the first attempt's failure on every control node", func() bool {
		for _, n := range c.Controls {
			if t := n.Snapshot().Task(task.ID(id)); t == nil || !t.BackingOff {
				return false
			}
		}
		return true
	})
	return id, c.Agent(c.Leader().Snapshot().Task(task.ID(id)).Attempts[0].Node)
}

// readFirstAttempt returns a stream of a task's first attempt, as the Go client reads and verifies it.
func readFirstAttempt(c *simulation.Cluster, id, stream string) ([]byte, error) {
	client := c.Client.API(c.Leader())
	t, err := client.Get(context.Background(), id)
	if err == nil {
		t, err = t.OfAttempt(1)
	}
	var got bytes.Buffer
	if err == nil {
		err = client.Download(context.Background(), &got, t, stream, api.DownloadOptions{Patience: 30 * time.Second})
	}
	return got.Bytes(), err
}

func wantFirstAttempt(c *simulation.Cluster, when, id string, stdout int) {
	c.T.Helper()
	for stream, want := range map[string][]byte{api.Stdout: simulation.Spewed(stdout), api.Stderr: []byte(complaint)} {
		if got, err := readFirstAttempt(c, id, stream); err != nil || !bytes.Equal(got, want) {
			c.T.Errorf("%s: got %d bytes of %s and %v, want %d", when, len(got), stream, err, len(want))
		}
	}
}

func TestTheOutputOfAFailedAttemptOutlivesItsAgentAndGoesWithItsTask(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		const stdout = 100
		id, ranOn := failingOnce(c, stdout)
		wantFirstAttempt(c, "during the backoff", id, stdout)
		ranOn.Crash()
		ranOn.Restart()
		c.Ready(time.Minute, len(c.Controls))
		wantFirstAttempt(c, "after a restart of the agent", id, stdout)
		c.RemoveAgent(ranOn)
		wantFirstAttempt(c, "after the agent has left", id, stdout)
		c.Settle(5 * time.Minute)
		wantFirstAttempt(c, "after the last attempt", id, stdout)

		done := c.Leader().Snapshot().Task(task.ID(id))
		if got, want := c.Leader().Snapshot().StoredBy(done.Owner), int64(2*(stdout+len(complaint))); got != want {
			t.Errorf("got %d stored bytes, want the %d of both attempts", got, want)
		}
		holder := c.Agent(done.OutputOf(1).Result.Holder())
		before := holder.SpoolBytes()
		if _, err := c.Client.Do(context.Background(), c.Leader(), http.MethodDelete, "/v2/tasks/"+id, "", nil,
			new(api.RemovedTask)); err != nil {
			t.Fatal(err)
		}
		if stored, after := c.Leader().Snapshot().StoredBy(done.Owner), holder.SpoolBytes(); stored != 0 || before == 0 || after != 0 {
			t.Errorf("got %d stored bytes, and %d of %d bytes on the agent, want none after the deletion", stored, after, before)
		}
	})
}

func TestTheStoreHasTheOutputOfAFailedAttempt(t *testing.T) {
	for name, outage := range map[string]bool{"uploaded by the agent": false, "copied after an outage": true} {
		t.Run(name, func(t *testing.T) {
			withStore(t, simulation.Options{}, func(c stored) {
				const stdout = 100_000
				if outage {
					c.store.Fail(storetest.Down)
				}
				id, ranOn := failingOnce(c.Cluster, stdout)
				onAgent := func() bool { return c.Leader().Snapshot().Task(task.ID(id)).OutputOf(1).Result.AwaitsCopy() }
				if onAgent() != outage {
					t.Errorf("got output on the agent: %v, want %v", onAgent(), outage)
				}
				c.store.Fail(nil)
				c.Until(time.Minute, "the copy", func() bool { return !onAgent() })
				c.Kill(ranOn)
				wantFirstAttempt(c.Cluster, "after the agent's death", id, stdout)
				c.Until(10*time.Minute, "the end of the retention", func() bool { return len(c.objectsOf(id)) == 0 })
				if _, err := readFirstAttempt(c.Cluster, id, api.Stderr); !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
					t.Errorf("got %v, want the objects to stay as long as the task", err)
				}
			})
		})
	}
}
