//go:build full

package nodes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

// resource describes something that a disk can run out of: either bytes or inodes.
type resource struct {
	name string
	// fill returns a script that uses up the resource on the disk of the agent a1. The argument leave says how much
	// stays free, in thousandths of the disk's total.
	fill func(s *stage, leave uint64) string
	// item is the script that each item of the test's batch runs. It uses about 2 % of the resource.
	item string
	// take uses up the bytes or inodes of the agent a1's disk, with files that belong to no task. It returns a function
	// that deletes those files.
	take func(*stage) (repair func())
	// problem is a text that the node's health message must contain when the node has run out of the resource.
	problem string
}

var resources = []resource{
	{
		name: "bytes",
		fill: func(s *stage, leave uint64) string {
			d := s.disk()
			return fmt.Sprintf("mkdir /fill; fallocate -l %d /fill/large", int64(d.Bavail-d.Blocks*leave/1000)*d.Bsize)
		},
		item:    "head -c 20000000 /dev/zero >/data",
		take:    (*stage).takeBytes,
		problem: "is nearly full",
	},
	{
		name: "inodes",
		fill: func(s *stage, leave uint64) string {
			d := s.disk()
			return fmt.Sprintf("mkdir /fill; cd /fill; seq %d | xargs touch", d.Ffree-d.Files*leave/1000)
		},
		item:    "seq 1000 | xargs touch",
		take:    (*stage).takeInodes,
		problem: "has nearly no inodes left",
	},
}

// sandboxOnA1 starts a sandbox on the first agent, and waits until it runs.
func (s *stage) sandboxOnA1() (id string) {
	id = s.prints("run", "-d", "--idle", "--constraint", "node.name==a1", s.app)
	s.prints("exec", id, "sleep", "0")
	return id
}

// noteFreeSpace notes how much space is free on the disk of the agent a1. The returned function waits until nearly as
// much is free again and a1 is healthy.
func (s *stage) noteFreeSpace() (await func()) {
	// Run a task first, so that the image is already on the disk when the free space is measured.
	s.prints("run", "--constraint", "node.name==a1", s.app, "sleep", "0")
	before := s.disk()
	return func() {
		harness.Within(s.t, time.Minute, "a1 has its space back and takes tasks", func() bool {
			d := s.disk()
			return d.Bavail+d.Blocks/100 > before.Bavail && d.Ffree+d.Files/100 > before.Ffree && s.node("a1").Unfit == ""
		})
	}
}

// takeInodes uses up the inodes on the disk of the agent a1. It creates files that belong to no task.
func (s *stage) takeInodes() (repair func()) {
	dir := filepath.Join(string(s.engines[0].Disk), "inodes")
	s.must(os.Mkdir(dir, 0o700))
	for i := 0; os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600) == nil; i++ {
	}
	return func() { s.must(os.RemoveAll(dir)) }
}

// takeBytes uses up the free bytes on the disk of the agent a1. It writes data that belongs to no task.
func (s *stage) takeBytes() (repair func()) {
	s.must(s.engines[0].Disk.Fill())
	return func() { s.must(s.engines[0].Disk.Free()) }
}

// One team's idle sandbox fills most of a node's disk, and another team's batch must still succeed. There are two
// cases:
//
//   - Less than 5 % of the disk stays free. The node then refuses tasks, so all items run on the other node, and
//     must succeed without a retry.
//   - More stays free. Items may then run on the sandbox's node and fill its disk, so the test allows retries.
func TestARestingSandboxFailsNoItemOfAnotherTeam(t *testing.T) {
	s := newStage(t, 2)
	other := s.team("other")
	awaitFreeSpace := s.noteFreeSpace()
	for _, r := range resources {
		for _, leave := range scale.Of([]uint64{23}, []uint64{14, 23, 35, 47, 56, 80}) {
			t.Logf("the sandbox leaves %d thousandths of the %s", leave, r.name)
			// Each round has a new team. A team that has recently kept others waiting would lose its sandbox at once.
			hog := s.team(fmt.Sprintf("hog-%s-%d", r.name, leave))
			box := hog.sandboxOnA1()
			// The result is ignored, because the agent may kill the script for filling the disk.
			hog.Ecsctl("exec", box, "sh", "-c", r.fill(s, leave))
			request := api.TaskRequest{Image: s.app, Command: harness.Sh(r.item + " && sleep 0.2")}
			if leave < 50 {
				request.Delivery = api.DeliveryAtMostOnce
				harness.Within(t, 10*time.Second, "the sandbox is blocked", func() bool {
					_, _, code := hog.Ecsctl("exec", box, "sh", "-c", "head -c 10000 /dev/zero >/probe")
					return code != 0
				})
				harness.Within(t, 30*time.Second, "the leader knows that the disk of a1 "+r.problem, func() bool {
					return strings.Contains(s.node("a1").Unfit, r.problem)
				})
			}
			other.batch(request, 40)
			if s.node("a1").Recent.Suspect {
				t.Error("a1 is set aside for the team that has not filled its disk")
			}
			hog.Ecsctl("kill", box) // The result is ignored, because the agent may have ended the sandbox already.
			awaitFreeSpace()
		}
	}
}

func TestATaskThatFailsOnAFullDiskIsRetried(t *testing.T) {
	s := newStage(t, 1)
	awaitFreeSpace := s.noteFreeSpace()
	for _, r := range resources {
		// The first attempt writes small files until a write fails, and hides the error message. Later attempts succeed
		// at once. The task begins to write only when the disk is nearly full. Filling the disk can take a minute, and
		// the agent would evict a task that had created files all that time.
		script := `[ $ECS_ATTEMPT = 1 ] || exit 0
			while [ $(stat -f -c %a /) -gt 1000 ] && [ $(stat -f -c %d /) -gt 1000 ]; do sleep 0.1; done
			while :; do i=$((i + 1)); head -c 20000 /dev/zero >/$i || exit 7; sleep 0.1; done 2>/dev/null`
		retried := s.prints("run", "-d", s.app, "sh", "-c", script)
		once := s.prints("run", "-d", "--at-most-once", s.app, "sh", "-c", script)
		harness.Within(t, time.Minute, "both tasks run", func() bool {
			return s.Task(0, retried).State == api.StateRunning && s.Task(0, once).State == api.StateRunning
		})
		repair := r.take(s)
		got := s.Await(t, once, time.Minute)
		if harness.CodeOf(got) == "0" || len(got.Attempts) != 1 || !strings.Contains(got.Reason, "the disk of its node") {
			t.Errorf("%s: the at_most_once task ended with %s after %d attempts, because %q",
				r.name, harness.CodeOf(got), len(got.Attempts), got.Reason)
		}
		harness.Within(t, time.Minute, "the first attempt has ended", func() bool {
			return s.Task(0, retried).State != api.StateRunning
		})
		repair()
		got = s.Await(t, retried, time.Minute)
		if harness.CodeOf(got) != "0" || got.Attempts[0].Outcome != api.OutcomeInterrupted {
			t.Errorf("%s: the task ended with %s after the attempts %+v", r.name, harness.CodeOf(got), got.Attempts)
		}
		awaitFreeSpace()
	}
}

func TestATaskThatFillsTheDiskAtOnceIsNotRetried(t *testing.T) {
	s := newStage(t, 1)
	got := s.Run(t, 0, api.TaskRequest{Image: s.app, Command: harness.Sh("fallocate -l 2000000000 /large")})
	if got.Outcome != api.OutcomeExited || len(got.Attempts) != 1 || !strings.Contains(got.Reason, "the disk of its node") {
		t.Errorf("the task ended as %s after %d attempts, because %q", got.Outcome, len(got.Attempts), got.Reason)
	}
}

// Taken together, the tasks of this batch write nearly twice as many files as the disk can hold. They succeed only if
// the agent removes the files of finished tasks in time.
func TestTheFilesOfEndedItemsFailNoLaterItem(t *testing.T) {
	s := newStage(t, 1)
	s.batch(api.TaskRequest{Image: s.app, Command: harness.Sh("seq 3000 | xargs touch && sleep 0.2")}, 40)
}
