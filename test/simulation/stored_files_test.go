package simulation_test

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/simulation"
)

const sentText = "what was sent"

// writeSent returns a function that writes a tar in which /src has sentText. It takes that many seconds.
func writeSent(seconds int) func(io.Writer) error {
	return func(to io.Writer) error {
		w := tar.NewWriter(to)
		err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "padding", Size: int64(seconds) << 16})
		for i := 0; i < seconds && err == nil; i++ {
			time.Sleep(time.Second)
			_, err = w.Write(make([]byte, 1<<16))
		}
		if err == nil {
			err = w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "src", Size: int64(len(sentText))})
		}
		if err == nil {
			_, err = io.WriteString(w, sentText)
		}
		return errors.Join(err, w.Close())
	}
}

// sentTask is a task that prints the file which it was sent, and then runs for a while.
type sentTask struct {
	*simulation.Cluster
	id string
}

func submitAndSend(c *simulation.Cluster, sleep string) sentTask {
	c.T.Helper()
	req := simulation.Script("cat", "/src", ";", "sleep", sleep)
	req.AwaitFiles = true
	t, err := c.Client.As("user").Submit(c.T.Context(), req, api.SubmitOptions{})
	if err != nil {
		c.T.Fatal(err)
	}
	s := sentTask{c, t.ID}
	s.send(0)
	return s
}

func (s sentTask) send(seconds int) {
	s.T.Helper()
	if err := s.Client.As("user").SendFiles(s.T.Context(), s.id, writeSent(seconds)); err != nil {
		s.T.Fatal(err)
	}
}

// loseAttempt crashes the agent of the running attempt, and waits for the next attempt.
func (s sentTask) loseAttempt() {
	s.T.Helper()
	s.Until(time.Minute, "it runs", func() bool { return get(s.Cluster, s.id).State == api.StateRunning })
	before := get(s.Cluster, s.id)
	agent := s.Agents[slices.IndexFunc(s.Agents, func(a *simulation.Agent) bool { return string(a.ID()) == before.Node })]
	s.Kill(agent)
	s.Until(time.Minute, "the next attempt", func() bool { return len(get(s.Cluster, s.id).Attempts) > len(before.Attempts) })
	agent.Revive()
}

func (s sentTask) check(attempts int, stored bool) {
	s.T.Helper()
	s.Until(3*time.Minute, "it ends", func() bool { return get(s.Cluster, s.id).State == api.StateFinished })
	got := get(s.Cluster, s.id)
	if got.Outcome != api.OutcomeExited || got.Stdout.Data != sentText || len(got.Attempts) != attempts || got.FilesStored != stored {
		s.T.Errorf("got %s (%s) with %+v after %d attempts, and files_stored %v", got.Outcome, got.Reason, got.Stdout, len(got.Attempts), got.FilesStored)
	}
}

func TestLaterAttemptsGetTheStoredFiles(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store}, func(c *simulation.Cluster) {
		s := submitAndSend(c, "30s")
		s.loseAttempt() // nobody helps the second attempt

		// The third gets them from the next leader, once the store is back.
		c.Until(time.Minute, "it runs", func() bool { return get(c, s.id).State == api.StateRunning })
		store.Fail(storetest.Down)
		s.loseAttempt()
		leader := c.Leader()
		leader.Crash()
		leader.Restart()
		c.Until(time.Minute, "a leader", func() bool { return c.Leader() != nil })
		store.Fail(nil)

		// While the store is down, the leader does not disturb a caller who sends them to the fourth.
		c.Until(time.Minute, "it runs", func() bool { return get(c, s.id).State == api.StateRunning })
		store.Fail(storetest.Down)
		s.loseAttempt()
		s.send(15)
		s.check(4, true)
	})
}

// The store works just long enough for the leader to call the agent.
func TestTheLeaderDoesNotDisplaceACaller(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store}, func(c *simulation.Cluster) {
		s := submitAndSend(c, "30s")
		store.Fail(storetest.Down)
		s.loseAttempt()
		var reads atomic.Int64
		time.AfterFunc(3*time.Second, func() {
			store.Fail(func(ctx context.Context, operation, name string) error {
				if operation == "read" && strings.Contains(name, "/files-") && reads.Add(1) > 1 {
					return storetest.Down(ctx, operation, name)
				}
				return nil
			})
		})
		if s.send(20); reads.Load() == 0 {
			c.T.Error("the leader has not tried to send the files")
		}
		c.Until(10*time.Second, "it runs with the caller's files", func() bool { return get(c, s.id).State == api.StateRunning })
		s.send(0) // the attempt has them already
		s.check(2, true)
	})
}

func TestFilesArriveWithoutTheStore(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store, Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		for _, fault := range []storetest.Fault{storetest.Hanging, storetest.Down} {
			store.Fail(fault)
			submitAndSend(c, "20s").check(1, false)
		}
	})
}

// The batch outlasts a leader and an outage of the store. Its retry outlasts the batch itself.
func TestABatchAndItsRetryGetTheStoredFiles(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("cat", "/src", ";", "sleep", "2s", ";", "exit"), Parallel: 2}
		r.Task.AwaitFiles, r.Task.Retention = true, api.Duration(time.Minute)
		items := slices.Repeat([]api.BatchItem{{Args: []string{"1"}}}, 6)
		b := startBatch(c, r, items)
		store.Fail(storetest.Down)
		if err := b.client.SendBatchFiles(c.T.Context(), b.id, writeSent(0)); !errors.Is(err, &api.Problem{Code: api.CodeNotReady}) || b.counts().Waiting != len(items) {
			c.T.Errorf("without the store: got %v and %+v", err, b.counts())
		}
		store.Fail(nil)
		if err := b.client.SendBatchFiles(c.T.Context(), b.id, writeSent(0)); err != nil {
			c.T.Fatal(err)
		}
		c.Until(time.Minute, "some have ended", func() bool { return b.counts().Failed > 0 })
		store.Fail(storetest.Hanging)
		leader := c.Leader()
		leader.Crash()
		leader.Restart()
		time.Sleep(80 * time.Second) // longer than an attempt waits in silence
		store.Fail(nil)
		check := func() {
			c.T.Helper()
			results := b.results()
			for i := range items {
				if got := results[i]; got.Outcome != api.OutcomeExited || !got.Forgotten && got.Stdout.Data != sentText {
					c.T.Errorf("item %d: got %s (%s) with %+v", i, got.Outcome, got.Reason, got.Stdout)
				}
			}
		}
		retry := func() (old string) {
			c.T.Helper()
			again, err := b.client.RetryBatch(c.T.Context(), b.id, "")
			if err != nil {
				c.T.Fatal(err)
			}
			old, b.id = b.id, again.ID
			return old
		}
		deleteFolder := func(id string) {
			for _, name := range store.Names() {
				if strings.Contains(name, "/"+id+"/") {
					store.Delete(c.T.Context(), name)
				}
			}
		}
		check()
		first := retry()
		c.Until(time.Minute, "the retry runs", func() bool { return b.counts().Running > 0 })
		deleteFolder(first)
		check()

		deleteFolder(b.id)
		retry()
		if got := b.results()[0]; got.Outcome != api.OutcomeCancelled || !strings.Contains(got.Reason, "missing or damaged") {
			c.T.Errorf("without the objects: got %s (%s)", got.Outcome, got.Reason)
		}
	})
}
