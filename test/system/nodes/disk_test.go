//go:build full

package nodes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

func (s *stage) disk() (d unix.Statfs_t) {
	s.must(unix.Statfs(string(s.engines[0].Disk), &d))
	return d
}

func TestImagesLeaveAFullDiskButTheOperatorsStay(t *testing.T) {
	s := newStage(t, 1)
	s.engines[0].Load(t, images.Busybox)
	ann := s.team("ann")
	for i := range scale.Of(11, 16) {
		ann.prints("run", "--at-most-once", s.pushLarge(fmt.Sprint("large", i), 100, scale.Of(0, 100)), "sleep", "0")
	}
	s.team("bob").prints("run", s.pushLarge("new", 100, 0), "sleep", "0")
	left := s.engines[0].Docker(t, "images", "--all", "--digests")
	for _, file := range s.unpacked(s.engines[0], "name") {
		name, _ := os.ReadFile(file)
		left += "/team/" + string(name) + "\n"
	}
	if s.contains(left, "ecs-test/busybox", "/team/new"); strings.Contains(left, "/team/large0") {
		t.Errorf("the oldest image is still there:\n%s", left)
	}
	large := filepath.Join(t.TempDir(), "large")
	s.must(os.WriteFile(large, make([]byte, 200e6), 0o644))
	ann.prints("run", "--at-most-once", "--file", large+":/in", s.app, "sleep", "0")
	s.contains(s.metrics(s.Agents()[0]), "ecs_disk_free_inodes{path=")
}

func TestATaskThatIsEvictedForTheOperatorsFilesMovesToAnotherNode(t *testing.T) {
	s := newStage(t, 2)
	s.prints("nodes", "drain", "a2")
	script := `[ $ECS_ATTEMPT = 1 ] || exit 0; fallocate -l 40000000 /data; touch /written; sleep 300`
	id := s.prints("run", "-d", s.app, "sh", "-c", script)
	s.prints("exec", id, "sh", "-c", "until [ -e /written ]; do sleep 0.1; done")
	s.prints("nodes", "undrain", "a2")
	repair := s.takeBytes()
	defer repair()
	got := s.Await(t, id, 2*time.Minute)
	if harness.CodeOf(got) != "0" || got.NodeName != "a2" {
		t.Errorf("got %s on %s after the attempts %+v, want a success on a2", got.Outcome, got.NodeName, got.Attempts)
	}
	s.contains(got.Attempts[0].Reason, "other files took most")
}

// hog starts a sandbox for a new team, and runs a script in the sandbox to fill the disk. The script's exit code is
// only logged, because the agent may kill the script for writing too much.
func (s *stage) hog(script func() string) (team *stage, box string) {
	team = s.team("hog")
	box = team.prints("run", "-d", "--idle", s.app)
	team.prints("exec", box, "sleep", "0")
	_, stderr, code := team.Ecsctl("exec", box, "sh", "-c", script())
	s.t.Logf("the script has ended with %d: %s", code, stderr)
	return team, box
}

func TestASandboxThatTakesTheInodesGivesWay(t *testing.T) {
	s := newStage(t, 1)
	hog, box := s.hog(func() string {
		d := s.disk()
		return fmt.Sprintf("mkdir /many; cd /many; seq %d | xargs touch", d.Ffree-d.Files/50)
	})
	other := s.team("other")
	other.batch(api.TaskRequest{Image: s.app, Command: harness.Sh("seq 100 | xargs touch && sleep 2")}, 40)
	s.contains(hog.Await(t, box, time.Minute).Reason, "inodes")
}

func TestARestingSandboxGivesWayOnceOthersWaitForItsNode(t *testing.T) {
	s := newStage(t, 1)
	hog, box := s.hog(func() string {
		d := s.disk()
		return fmt.Sprintf("fallocate -l %d /large", int64(d.Bavail-d.Blocks*37/1000)*d.Bsize)
	})
	time.Sleep(6 * time.Second) // Leave the sandbox idle while the agent checks the disk several times.
	if text := s.prints("nodes", "ps"); !regexp.MustCompile(box + `.* [89]\d\d(\.\d)? ?MiB`).MatchString(text) {
		t.Errorf("nodes ps does not show what the sandbox has written:\n%s", text)
	}
	if got := hog.Task(0, box); got.Finished() {
		t.Errorf("the sandbox was ended although nobody needed the room: %s", got.Reason)
	}
	other := s.team("other")
	other.batch(s.sleeps("0"), 5)
	other.prints("run", s.pushLarge("new", 100, 0), "sleep", "0")
	s.contains(hog.Await(t, box, time.Minute).Reason, "it had written most")

	limited := s.team("limited", "--max-disk", "10MiB")
	_, stderr, _ := limited.Ecsctl("run", s.app, "sh", "-c", "fallocate -l 30000000 /large; sleep 60")
	s.contains(stderr, "allows 10MiB")
	_, stderr, _ = limited.Ecsctl("run", "--disk", "20MiB", s.app, "sleep", "0")
	s.contains(stderr, "--max-disk")
}
