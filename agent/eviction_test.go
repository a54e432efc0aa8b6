package agent

import (
	"testing"
	"time"

	"ecs/agent/runtime/fake"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// A program that fills the disk at once can fail before the agent kills it for that. The engine reports the exit late,
// so that the agent still decides to kill the program.
func TestAProgramThatFailsJustBeforeItsEvictionIsToldThatTheDiskWasFull(t *testing.T) {
	onDisk(t, 60*gib, func(c *cluster) {
		c.engine.slow("wait", 5*time.Second)
		fills := command("write 64400000000;exit 1")
		fills.InfrastructureRetries = 2
		r := c.result(c.assign("fills", fills), time.Minute).result
		const reason = "the disk of its node was full, mostly because of this task's files and those of its key or team"
		if r.Outcome != task.Exited || r.ExitCode != 1 || r.Reason != reason {
			t.Errorf("got %+v, want exit code 1 because %q", r, reason)
		}
	})
}

// The agent decides to evict the program, because other files have filled the disk. By then the program has succeeded,
// but the engine has not reported its exit yet.
func TestAProgramThatSucceedsJustBeforeItsEvictionDoesNotRunAgain(t *testing.T) {
	onDisk(t, 4*gib, func(c *cluster) {
		c.engine.slow("wait", 9*time.Second)
		succeeds := command("write 600000000;exit 0")
		succeeds.InfrastructureRetries = 2
		id := c.assign("succeeds", succeeds)
		time.Sleep(time.Second)
		c.engine.disk.Store(gib / 2)
		r := c.result(id, time.Minute).result
		if c.engine.count("kill") == 0 {
			t.Fatal("the agent has not tried to evict the program")
		}
		if r.Outcome != task.Exited || r.ExitCode != 0 {
			t.Errorf("got %s because %q, want the program's own exit", r.Outcome, r.Reason)
		}
	})
}

// The program exceeds its disk limit and exits, and the agent notices the excess only while it copies the files.
func TestAStopForTheDiskCostsNoFilesOfAProgramThatHasEnded(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		c.setFreeSpace(func() int64 { return 50 * gib })
		engine.SlowCopy(3 * time.Second)
		spec := leaves("fill /large 2000000;exit 0", "/out/a")
		spec.Resources.Disk = 1 << 20
		id := c.assign("t", spec)
		r := c.result(id, time.Minute).result
		if r.Outcome != task.Exited || r.ExitCode != 0 {
			t.Errorf("got %s because %q, want the program's own exit", r.Outcome, r.Reason)
		}
		c.wantAlpha(id, r)
	})
}

// The agent would otherwise evict another task, because the space does not become free.
func TestAStopForTheDiskEndsACopyThatTakesLong(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		c.setFreeSpace(func() int64 { return 50 * gib })
		engine.SlowCopy(time.Hour)
		spec := leaves("fill /large 2000000;exit 0", "/out/a")
		spec.Resources.Disk = 1 << 20
		c.lostFor(c.result(c.assign("t", spec), 25*time.Second).result, 0, "resources.disk allows")
	})
}

func TestAStopForTheDiskDoesNotCutAnUploadShort(t *testing.T) {
	withStore := func(cfg *Config) {
		cfg.OpenStore = func(string) (objectstore.Store, error) { return new(storetest.Memory), nil }
	}
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		c.setFreeSpace(func() int64 { return 50 * gib })
		c.connected(5 * time.Second)
		engine.SlowCopy(5 * time.Second)
		spec := leaves("fill /large 2000000;exit 0", "/out/a")
		spec.Resources.Disk = 1 << 20
		id := task.AttemptID{Task: "t", Attempt: 1}
		c.seen(func() { id.Epoch = c.epoch })
		c.say(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Assignment{Assignment: &ecsv1.Assignment{
			Token: wire.FromAttemptID(id), Spec: wire.FromSpec(spec.WithDefaults(task.V2, false)),
			Owner: "somebody", ObjectStore: "memory", ObjectFolder: "t",
		}}})
		r := c.result(id, time.Minute).result
		if r.Outputs == nil || r.Outputs.Stored == "" {
			t.Errorf("got the files %+v, want them in the object store", r.Outputs)
		}
	}, withStore)
}

// evictInVain has a task evicted for other files, while the engine does not answer the request to kill it.
func (c *cluster) evictInVain() task.AttemptID {
	c.engine.hang("kill")
	small := command("write 600000000;sleep 1h")
	small.InfrastructureRetries = 2
	id := c.assign("small", small)
	time.Sleep(5 * time.Second)
	c.engine.disk.Store(gib / 2)
	time.Sleep(5 * time.Minute)
	return id
}

// Two attempts of a task must never run at once.
func TestAnEvictedTaskIsRetriedOnlyOnceItsProgramHasEnded(t *testing.T) {
	onDisk(t, 4*gib, func(c *cluster) {
		id := c.evictInVain()
		if c.results(id) != 0 {
			t.Error("got a result while the program still runs")
		}
		c.engine.heal("kill")
		if r := c.result(id, 5*time.Minute).result; r.Outcome != task.Interrupted {
			t.Errorf("got %s, want an infrastructure failure", r.Outcome)
		}
	})
}

func TestAnEvictedTaskCanBeCancelledWhileTheEngineHangs(t *testing.T) {
	onDisk(t, 4*gib, func(c *cluster) {
		id := c.evictInVain()
		c.cancelTask(id)
		if r := c.result(id, time.Second).result; r.Outcome != task.Cancelled {
			t.Errorf("got %s, want the task to be cancelled", r.Outcome)
		}
		c.engine.heal("kill")
	})
}
