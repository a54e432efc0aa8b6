package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ecs/agent/disk"
	"ecs/internal/task"
)

const gib = 1 << 30

// setFreeSpace gives the node a disk of 100 GiB. The function free reports how many bytes of that disk are free.
func (c *cluster) setFreeSpace(free func() int64) { c.freeSpace.Store(&free) }

// measure implements disk.Config.Measure. It returns false (no measurement) until the test has called setFreeSpace.
func (c *cluster) measure(string) (disk.Sample, bool) {
	free := c.freeSpace.Load()
	if free == nil {
		return disk.Sample{}, false
	}
	return disk.Sample{Dir: "/d", Size: disk.Amount{Bytes: 100 * gib}, Free: disk.Amount{Bytes: (*free)()}}, true
}

// onDisk runs a test on a node with a disk of 100 GiB. free is the number of bytes that are free at the start.
func onDisk(t *testing.T, free int64, test func(c *cluster)) {
	t.Helper()
	inBubbleAfter(t, func(c *cluster) {
		c.engine.disk.Store(free)
		c.setFreeSpace(c.engine.disk.Load)
	}, func(c *cluster) {
		c.connected(5 * time.Second)
		test(c)
	})
}

func withDisk(limit int64, script string) task.Spec {
	s := command(script)
	s.Resources.Disk = limit
	return s
}

func wantKilled(t *testing.T, r *task.Result, reason string) {
	t.Helper()
	if r.Outcome != task.Exited || !r.HasExit || r.ExitCode != 137 || r.Signal != "SIGKILL" || r.Exceeded != task.ExceededDisk || !strings.Contains(r.Reason, reason) {
		t.Errorf("got %+v, want exited with 137 because %q", r, reason)
	}
}

func TestAProgramIsEndedAtItsDiskLimit(t *testing.T) {
	onDisk(t, 50*gib, func(c *cluster) {
		within := c.assign("within", withDisk(gib, "write 1000000000;sleep 1m;exit 4"))
		beyond := c.assign("beyond", withDisk(gib, "write 1000000000;sleep 10s;write 100000000;sleep 1h"))
		wantKilled(t, c.result(beyond, time.Minute).result, "it had written 1049MiB into its container's files, and resources.disk allows 1GiB")
		if r := c.result(within, 2*time.Minute).result; r.ExitCode != 4 || r.Exceeded != "" {
			t.Errorf("got %+v, want the other to exit with 4", r)
		}
	})
}

// A program that exceeds its disk limit must be killed even if the disk's free space does not drop. The test keeps the
// free space constant, as if other programs deleted as much as this one writes.
func TestTheDiskLimitHoldsWhileOthersFreeSpace(t *testing.T) {
	onDisk(t, 50*gib, func(c *cluster) {
		c.setFreeSpace(func() int64 { return 50 * gib })
		tok := c.assign("t", withDisk(gib, "sleep 10s;write 2000000000;sleep 1h"))
		wantKilled(t, c.result(tok, 2*time.Minute).result, "resources.disk allows 1GiB")
	})
}

func TestWhoFillsTheDiskIsEnded(t *testing.T) {
	onDisk(t, 4*gib, func(c *cluster) {
		small := c.assign("small", command("write 300000000;sleep 1m;exit 3"))
		limited := c.assign("limited", withDisk(2*gib, "write 1500000000;sleep 1m;exit 5"))
		fills := c.assign("fills", command("sleep 5s;write 1000000000;sleep 1s;write 1200000000;sleep 1h"))
		wantKilled(t, c.result(fills, time.Minute).result, "the disk of its node was nearly full, and it had written most: 2098MiB")
		if r := c.result(small, 2*time.Minute).result; r.ExitCode != 3 {
			t.Errorf("got %+v, want the one that wrote less to exit with 3", r)
		}
		if r := c.result(limited, 2*time.Minute).result; r.ExitCode != 5 {
			t.Errorf("got %+v, want exit code 5 from the task that stays within its limit", r)
		}
	})
}

func TestAnEvictedTaskIsRetriedUnlessItHasFilledTheDisk(t *testing.T) {
	onDisk(t, 4*gib, func(c *cluster) {
		small := command("write 600000000;sleep 1h")
		small.InfrastructureRetries = 2
		id := c.assign("small", small)
		time.Sleep(5 * time.Second)
		c.engine.disk.Store(gib / 2)
		r := c.result(id, time.Minute).result
		if r.Outcome != task.Interrupted || r.HasExit || !strings.Contains(r.Reason, "other files took most") {
			t.Errorf("got %+v, want an infrastructure failure", r)
		}
	})
	onDisk(t, 60*gib, func(c *cluster) {
		fills := command("write 64000000000;sleep 1h")
		fills.InfrastructureRetries = 2
		wantKilled(t, c.result(c.assign("fills", fills), time.Minute).result, "it had written most")
	})
}

// In this test, the disk is filled by files that belong to no task. The agent must not kill any program, because that
// would not free the space. A program that then fails on its own is retried, if its task allows retries.
func TestAProgramThatFailsOnADiskFullOfOtherFilesIsRetried(t *testing.T) {
	onDisk(t, 4*gib, func(c *cluster) {
		fails := command("write 20000000;sleep 1m;exit 3")
		fails.InfrastructureRetries = 2
		once := fails
		once.Delivery = task.AtMostOnce
		retried, notRetried := c.assign("retried", fails), c.assign("once", once)
		succeeds := c.assign("succeeds", command("sleep 1m"))
		time.Sleep(5 * time.Second)
		c.engine.disk.Store(1 << 20)

		const reason = "the disk of its node was full, mostly because of files that this task had not written"
		r := c.result(retried, 2*time.Minute).result
		if r.Outcome != task.Interrupted || r.HasExit || r.Reason != "the program exited with 3, and "+reason {
			t.Errorf("got %+v, want an infrastructure failure", r)
		}
		r = c.result(notRetried, time.Second).result
		if r.Outcome != task.Exited || r.ExitCode != 3 || r.Reason != reason {
			t.Errorf("got %+v, want exit code 3 with a reason", r)
		}
		r = c.result(succeeds, time.Second).result
		if r.Outcome != task.Exited || r.ExitCode != 0 || r.Reason != "" {
			t.Errorf("got %+v, want a plain success", r)
		}
	})
}

func TestAStartThatFailsOnAShortDiskBlamesTheDisk(t *testing.T) {
	for free, want := range map[int64]task.Blame{50 * gib: task.BlameNode, gib / 2: task.BlameDisk} {
		onDisk(t, free, func(c *cluster) {
			c.engine.fail("create", errors.New("no space left on device"))
			if r := c.result(c.assign("t", command("exit 0")), time.Second).result; r.Blame != want {
				t.Errorf("with %d bytes free: got %+v, want the blame %q", free, r, want)
			}
		})
	}
}

// The node has enough space to take tasks, but not enough for this task's image.
func TestAnImageThatDoesNotFitBlamesTheDisk(t *testing.T) {
	onDisk(t, 2*gib, func(c *cluster) {
		spec := command("exit 0")
		spec.Image = "too-large"
		if r := c.result(c.assign("t", spec), time.Second).result; r.Blame != task.BlameDisk {
			t.Errorf("got %+v, want the disk to be blamed", r)
		}
	})
}

func TestAProgramThatWritesNothingIsNotExamined(t *testing.T) {
	onDisk(t, 50*gib, func(c *cluster) {
		c.result(c.assign("t", command("sleep 4m")), 5*time.Minute)
		if n := c.engine.count("written"); n != 0 {
			t.Errorf("got its files counted %d times, want never", n)
		}
	})
}
