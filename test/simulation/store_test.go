package simulation_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// stored is a cluster with an object store.
type stored struct {
	*simulation.Cluster
	store *storetest.Memory
}

func withStore(t *testing.T, o simulation.Options, f func(c stored)) {
	t.Helper()
	store := new(storetest.Memory)
	o.Store = store
	simulation.Bubble(t, o, func(c *simulation.Cluster) {
		// Many tests begin by breaking the store. If the leader's first check came just after that,
		// the leader would hold their batches back, and no item would meet the fault.
		c.Until(time.Minute, "the leader's first check of the store", func() bool { return c.Leader().Snapshot().StoreNotes().Prepared != "" })
		f(stored{c, store})
	})
}

// leaving returns a task that prints and leaves so many bytes.
func leaving(stdout, file int) api.TaskRequest {
	req := simulation.Script("spew", fmt.Sprint(stdout), ";", "eprint", "said", ";", "mkdir", "/out", ";", "fill", "/out/f", fmt.Sprint(file))
	req.MaxOutput, req.Outputs, req.MaxOutputs = api.Size(stdout), []string{"/out"}, 1<<30
	return req
}

func (c stored) run(req api.TaskRequest) api.Task {
	c.T.Helper()
	done, err := c.Client.Run(c.Controls[0], req)
	if err != nil || !done.Finished() {
		c.T.Fatalf("got %+v, %v, want a finished task", done, err)
	}
	c.Settle(time.Minute)
	return done
}

func (c stored) submit(req api.TaskRequest) string {
	c.T.Helper()
	id, err := c.Client.Submit(context.Background(), "", req)
	if err != nil {
		c.T.Fatal(err)
	}
	return id
}

func (c stored) get(id string) (got api.Task) {
	c.T.Helper()
	if _, err := c.Client.Do(context.Background(), c.Leader(), http.MethodGet, "/v2/tasks/"+id, "", nil, &got); err != nil {
		c.T.Fatal(err)
	}
	return got
}

func (c stored) finished(id string) api.Task {
	c.T.Helper()
	c.Settle(20 * time.Minute)
	return c.get(id)
}

func (c stored) objectsOf(id string) []string {
	return slices.DeleteFunc(c.store.Names(), func(name string) bool { return !strings.Contains(name, "/"+id+"/") })
}

// hangOnFiles makes the uploads of files hang, and returns whether one has begun.
func (c stored) hangOnFiles() (begun func() bool) {
	var uploading atomic.Bool
	c.store.Fail(func(ctx context.Context, operation, name string) error {
		if !strings.Contains(name, "/outputs-") {
			return nil
		}
		uploading.Store(true)
		return storetest.Hanging(ctx, operation, name)
	})
	return uploading.Load
}

func isStored(t api.Task) bool { return t.Stored != nil && *t.Stored && t.NotStoredBecause == "" }

func isNotStored(t api.Task) bool { return t.Stored != nil && !*t.Stored && t.NotStoredBecause != "" }

// wantWhole checks that a route returns all kept bytes, even of a truncated result, with the hash of the task's record.
func (c stored) wantWhole(id, path string, size int64, hash string) {
	c.T.Helper()
	resp, err := c.Client.OpenWith(c.Leader(), id, path, http.Header{api.HeaderPartial: {"true"}})
	if err != nil {
		c.T.Fatal(err)
	}
	defer resp.Body.Close()
	sum := sha256.New()
	n, err := io.Copy(sum, resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || n != size || hex.EncodeToString(sum.Sum(nil)) != hash {
		c.T.Errorf("%s: got %d, %d bytes, %v, want %d bytes with the recorded hash", path, resp.StatusCode, n, err, size)
	}
}

func (c stored) wantStdout(t api.Task, size int) {
	c.T.Helper()
	want := sha256.Sum256(simulation.Spewed(size))
	if t.Stdout.Kept != int64(size) || t.Stdout.SHA256 != hex.EncodeToString(want[:]) {
		c.T.Errorf("the record has %d bytes with the hash %s, want the first %d that were written", t.Stdout.Kept, t.Stdout.SHA256, size)
	}
	c.wantWhole(t.ID, "output", int64(size), t.Stdout.SHA256)
}

func (c stored) wantFile(t api.Task, size int64) {
	c.T.Helper()
	if o := t.Outputs; o == nil || o.Truncated || o.Bytes < size {
		c.T.Fatalf("got the outputs %+v, want a file of %d bytes", o, size)
	}
	c.wantWhole(t.ID, "outputs", t.Outputs.Bytes, t.Outputs.SHA256)
}

func TestStoredResultOutlivesItsMachine(t *testing.T) {
	withStore(t, simulation.Options{}, func(c stored) {
		short := c.run(simulation.Script("spew", fmt.Sprint(task.HeadBytes)))
		if names := c.objectsOf(short.ID); short.Stored != nil || len(names) > 0 {
			t.Errorf("output that fits into the record: got stored %v and the objects %q, want neither", short.Stored, names)
		}
		done := c.run(leaving(large, 100_000))
		if !isStored(done) {
			t.Fatalf("got stored %v: %s", done.Stored, done.NotStoredBecause)
		}
		tar := tarOf(t, c.Cluster, done.ID)
		c.Agent(task.NodeID(done.Node)).Crash()
		wantOutput(t, c.Cluster, done.ID, tar)
	})
}

func TestResultsMayExceedWhatAnAgentKeeps(t *testing.T) {
	const size = task.MaxOutput + 3*objectstore.PartBytes + 5
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		c.store.Fail(func(ctx context.Context, _, _ string) error { return wait.Sleep(ctx, 2*time.Second) }) // the program has to wait
		req := leaving(size, task.MaxOutputsBytes+1)
		req.MaxOutput -= 1000
		done := c.run(req)
		c.store.Fail(nil)
		if out := done.Stdout; !isStored(done) || !out.Truncated || out.TailOffset != out.Kept || done.Reason != "" {
			t.Errorf("got stored %v, %q, truncated %v and a tail from byte %d, want it to follow the %d kept bytes", done.Stored, done.Reason, out.Truncated, out.TailOffset, out.Kept)
		}
		c.Agents[0].Crash()
		c.wantStdout(done, size-1000)
		c.wantFile(done, task.MaxOutputsBytes+1)
	})
}

func TestRestartedAgentContinuesAnUpload(t *testing.T) {
	const first, size = 251 * 380_000, 110 << 20 // the output repeats every 251 bytes
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		var stuck atomic.Bool
		c.store.Fail(func(ctx context.Context, operation, name string) error {
			if !strings.HasSuffix(name, ".000010") {
				return nil
			}
			stuck.Store(true)
			return storetest.Hanging(ctx, operation, name)
		})
		req := simulation.Script("spew", fmt.Sprint(first), ";", "sleep", "5s", ";", "spew", fmt.Sprint(size-first))
		req.MaxOutput = size
		id := c.submit(req)
		c.Until(time.Minute, "the upload is beyond what the spool keeps", stuck.Load)
		c.Kill(c.Agents[0])
		c.store.Fail(nil)
		c.Agents[0].Revive()
		done := c.finished(id)
		if !isStored(done) || len(done.Attempts) != 1 {
			t.Errorf("got stored %v after %d attempts, want one attempt", done.Stored, len(done.Attempts))
		}
		c.wantStdout(done, size)
	})
}

func TestResultWaitsOnItsAgentWhileTheStoreFails(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{"down": storetest.Down, "hanging": storetest.Hanging} {
		t.Run(name, func(t *testing.T) {
			withStore(t, simulation.Options{}, func(c stored) {
				before := c.run(leaving(large, 100_000))
				c.store.Fail(fault)
				began := time.Now()
				done := c.run(leaving(large, 100_000))
				if !isNotStored(done) || done.Reason != "" || time.Since(began) > 20*time.Second {
					t.Fatalf("got stored %v and the reason %q after %s, want a prompt result on the agent", done.Stored, done.Reason, time.Since(began))
				}
				tar := tarOf(t, c.Cluster, done.ID)
				wantOutput(t, c.Cluster, done.ID, tar)
				if status, _, _ := c.Client.Read(c.Leader(), before.ID, "outputs", ""); status != http.StatusServiceUnavailable {
					t.Errorf("a result in the store: got %d, want 503, because it is not lost", status)
				}
				warns := func() bool {
					return strings.Contains(fmt.Sprint(c.Leader().Warnings()), "object store, and 1 result waits")
				}
				c.Until(time.Minute, "the leader warns", warns)
				if !c.Leader().Ready() {
					t.Error("the leader is not ready")
				}

				c.RemoveAgent(c.Agent(task.NodeID(done.Node))) // another agent takes the result over
				c.store.Fail(nil)
				c.Until(time.Minute, "the result is in the store", func() bool { return isStored(c.get(done.ID)) })
				c.Until(time.Minute, "the warning is gone", func() bool { return len(c.Leader().Warnings()) == 0 })
				for _, a := range c.Agents {
					a.Crash()
				}
				wantOutput(t, c.Cluster, done.ID, tar)
			})
		})
	}
}

func TestLargeFilesWaitForTheStore(t *testing.T) {
	const size = task.MaxOutputsBytes + 1
	withStore(t, simulation.Options{Controls: 1, Agents: 1, SpoolSize: 100 << 20}, func(c stored) {
		c.store.Fail(storetest.Down)
		id := c.submit(leaving(1, size))
		time.Sleep(5 * time.Minute) // on the simulated clock
		c.store.Fail(nil)
		c.wantFile(c.finished(id), size)

		c.store.Fail(storetest.Down)
		req := leaving(task.MaxOutput+3*objectstore.PartBytes, size)
		req.Command = append(req.Command, ";", "fill", "/out/small", "1000")
		done := c.finished(c.submit(req))
		if o := done.Outputs; !isNotStored(done) || !strings.Contains(done.Reason, "object store") || o.Entries != 2 || len(o.LeftOut) != 1 {
			t.Errorf("got stored %v, the reason %q and %+v, want what a cluster without a store keeps", done.Stored, done.Reason, o)
		}
		c.wantStdout(done, task.MaxOutput)
		c.wantWhole(done.ID, "outputs", done.Outputs.Bytes, done.Outputs.SHA256)
	})
}

// A Spot machine may be taken away during an upload.
func TestTaskRunsAgainIfItsAgentLeavesBeforeTheFilesAreStored(t *testing.T) {
	const size = task.MaxOutputsBytes + 1
	withStore(t, simulation.Options{Controls: 1, Agents: 2}, func(c stored) {
		uploading := c.hangOnFiles()
		id := c.submit(leaving(1, size))
		c.Until(time.Minute, "the upload has begun", uploading)
		c.RemoveAgent(c.Agent(task.NodeID(c.get(id).Node)))
		c.store.Fail(nil)
		done := c.finished(id)
		if len(done.Attempts) != 2 {
			t.Errorf("got %d attempts, want 2", len(done.Attempts))
		}
		c.wantFile(done, size)
	})
}

func TestResultThatIsLostBeforeItsCopyNoLongerWaits(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1, SpoolSize: large + 1<<20}, func(c stored) {
		c.store.Fail(storetest.Down)
		evicted, kept := c.run(leaving(large, 1)), c.run(leaving(large, 1))
		c.store.Fail(nil)
		c.Until(time.Minute, "the newer result is in the store", func() bool { return isStored(c.get(kept.ID)) })
		c.Until(time.Minute, "the older one is lost", func() bool { return strings.Contains(c.get(evicted.ID).NotStoredBecause, "lost") })
		if status, _, _ := c.Client.Read(c.Leader(), evicted.ID, "output", ""); status != http.StatusGone {
			t.Errorf("got %d, want 410", status)
		}
	})
}

func TestDamagedObjectIsReportedAsLost(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		done := c.run(leaving(large, 1))
		names := c.objectsOf(done.ID)
		c.store.Change(names[len(names)-1], func(data []byte) []byte { data[len(data)/2]++; return data })
		_, got, err := c.Client.Read(c.Leader(), done.ID, "output", "bytes=0-")
		if err == nil || !bytes.HasPrefix(simulation.Spewed(large), got) {
			t.Fatalf("got %d bytes and %v, want only right bytes and then an error", len(got), err)
		}
		status, body, _ := c.Client.Read(c.Leader(), done.ID, "output", fmt.Sprintf("bytes=%d-", len(got)))
		if status != http.StatusGone || !bytes.Contains(body, []byte("damaged")) {
			t.Errorf("the rest: got %d and %.200s, want 410 for damage", status, body)
		}
	})
}

func TestObjectsGoWithTheirRecord(t *testing.T) {
	withStore(t, simulation.Options{}, func(c stored) {
		brief := leaving(large, 1)
		brief.Retention = api.Duration(time.Minute)
		first, stays := c.run(brief), c.run(leaving(large, 1))
		if len(c.objectsOf(first.ID)) != 2 {
			t.Fatalf("got the objects %q, want one for stdout and one for the files", c.objectsOf(first.ID))
		}
		c.Until(90*time.Second, "the objects are deleted", func() bool { return len(c.objectsOf(first.ID)) == 0 })

		// The store is down when the record goes, and the leader that knew of that is lost.
		second := c.run(brief)
		foreign := "another-cluster/" + second.ID + "-0/stdout-a.000000"
		if err := c.store.Create(context.Background(), foreign, nil); err != nil {
			t.Fatal(err)
		}
		c.store.Fail(storetest.Down)
		c.Until(90*time.Second, "the record is gone", func() bool { return c.Leader().Snapshot().Task(task.ID(second.ID)) == nil })
		c.Leader().Crash()
		c.store.Fail(nil)
		c.Until(2*time.Minute, "the new leader has deleted the objects", func() bool { return len(c.objectsOf(second.ID)) == 0 })
		if len(c.objectsOf(stays.ID)) != 2 || !slices.Contains(c.store.Names(), foreign) {
			t.Errorf("got the objects %q, want those of the other task and of the other cluster", c.store.Names())
		}
	})
}

// Without a store the result would be safe in the agent's journal by then.
func TestResultSurvivesTheLossOfTheLeaderWhileItWaitsForTheStore(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		uploading := c.hangOnFiles()
		id := c.submit(leaving(1, 1000))
		c.Until(time.Minute, "the upload has begun", uploading)
		c.Controls[0].Crash()
		time.Sleep(2 * task.DefaultLease) // on the simulated clock
		c.Controls[0].Restart()
		c.Ready(time.Minute, 1)
		done := c.finished(id)
		if len(done.Attempts) != 1 {
			t.Errorf("got the attempts %+v, want one", done.Attempts)
		}
		c.wantFile(done, 1000)
	})
}

func TestFilesSurviveACancellationWhileTheyWaitForTheStore(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		uploading := c.hangOnFiles()
		id := c.submit(leaving(1, 1000))
		c.Until(time.Minute, "the upload has begun", uploading)
		if _, err := c.Client.Do(context.Background(), c.Leader(), http.MethodPost, "/v2/tasks/"+id+"/cancel", "", nil, new(api.Task)); err != nil {
			t.Fatal(err)
		}
		c.wantFile(c.finished(id), 1000)
	})
}

func TestAClusterWithoutTasksNoticesThatItsStoreFails(t *testing.T) {
	store := new(storetest.Memory)
	store.Fail(storetest.Down)
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, Store: store}, func(c *simulation.Cluster) {
		c.Until(5*time.Second, "the leader warns", func() bool { return len(c.Leader().Warnings()) > 0 })
	})
}
