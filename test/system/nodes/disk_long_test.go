//go:build full && long

package nodes_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// Two teams submit all their tasks at once, and each task has a different image. Together the images are ten times as
// large as the disk. All of ann's images come from the registry. A quarter of bob's are stored images, and the rest
// come from the registry.
func TestTwoTeamsRunImagesOfTenTimesTheDisk(t *testing.T) {
	s := newStage(t, 1)
	teams := []*stage{s.team("ann"), s.team("bob")}
	var refs []string
	for total := 0; total*1e6 < 10*diskSize; {
		size, name := 60+len(refs)%5*50, fmt.Sprint("large", len(refs))
		ref := s.pushLarge(name, size, []int{0, 10, 60}[len(refs)%3])
		if len(refs)%8 == 1 {
			teams[1].Script(t, fmt.Sprintf("docker pull -q %s >&2; ecsctl images push %[1]s -t %s >&2; docker rmi %[1]s >&2", ref, name)).Prints(t, "")
			ref = api.StoredImagePrefix + name
		}
		refs, total = append(refs, ref), total+size
	}
	var ids []string
	began := time.Now()
	for i, ref := range refs {
		ids = append(ids, teams[i%2].prints("run", "-d", ref, "sh", "-c", "head -c 3000000 /data >/copy && sleep 1"))
	}
	attempts := 0
	for _, id := range ids {
		got := s.Await(t, id, 15*time.Minute)
		if attempts += len(got.Attempts); harness.CodeOf(got) != "0" {
			t.Errorf("%s ended as %s: %s", got.Spec.Image, got.Outcome, got.Reason)
		}
	}
	t.Logf("%d images took %s and %d attempts", len(ids), time.Since(began), attempts)
}

func TestImagesLeaveADiskWithoutInodes(t *testing.T) {
	s := newStage(t, 1)
	files := map[string][]byte{}
	for i := range s.disk().Files * 3 / 10 {
		files[fmt.Sprint("/many/", i)] = nil
	}
	for i := range 5 {
		s.prints("run", s.push(fmt.Sprint("many", i), files), "sleep", "0")
	}
}

func TestSandboxesThatHoldImagesGiveWayOnlyToASmallerOwner(t *testing.T) {
	s := newStage(t, 1)
	hog, other := s.team("hog"), s.team("other")
	var boxes []string
	for i := range 4 {
		boxes = append(boxes, hog.prints("run", "-d", "--idle", s.pushLarge(fmt.Sprint("held", i), 200, 0)))
		hog.prints("exec", boxes[i], "sleep", "0")
	}
	ended := func() int {
		return len(slices.DeleteFunc(slices.Clone(boxes), func(id string) bool { return s.Task(0, id).State == api.StateRunning }))
	}
	image := s.pushLarge("new", 150, 0)
	_, stderr, _ := hog.Ecsctl("run", "--at-most-once", image, "sleep", "0")
	if s.contains(stderr, "too little free space", "(on node a1)"); ended() > 0 {
		t.Error("an owner's image has ended its own sandbox")
	}
	if other.prints("run", image, "sleep", "0"); ended() != 1 {
		t.Errorf("%d sandboxes were ended, want 1", ended())
	}
}

// An idle sandbox nearly fills the disk of the agent a1. The agent still takes tasks, but has no room to pull another
// team's image. All items of that team's batch must succeed anyway.
func TestAnImageThatDoesNotFitBesideARestingSandboxFailsNoItem(t *testing.T) {
	s := newStage(t, 2)
	hog, other := s.team("hog"), s.team("other")
	awaitEmptyDisk := s.noteFreeSpace()
	for _, r := range resources {
		box := hog.sandboxOnA1()
		hog.prints("exec", box, "sh", "-c", r.fill(s, 56))
		request := s.sleeps("0.2")
		request.Image = s.push("other-"+r.name, nil)
		other.batch(request, 40)
		if s.node("a1").Recent.Suspect {
			t.Errorf("%s: a1 is set aside for the team that has not filled its disk", r.name)
		}
		hog.Ecsctl("kill", box) // The result is ignored, because the agent may have ended the sandbox already.
		awaitEmptyDisk()
	}
}

// The cluster has no object store, so the agent must keep a task's output files on its own disk.
func TestATaskWhoseOutputsDoNotFitOnAFullDiskIsRetried(t *testing.T) {
	s := newStage(t, 1, "--object-store", "none")
	// Every attempt writes its output and succeeds. The first attempt exits only once the disk is full.
	script := `head -c 2000000 /dev/zero >/out; touch /written; [ $ECS_ATTEMPT = 1 ] || exit 0
		for i in $(seq 300); do head -c 20000 /dev/zero >/$i || exit 0; sleep 0.1; done 2>/dev/null`
	id := s.prints("run", "-d", "--output", "/out", s.app, "sh", "-c", script)
	s.prints("exec", id, "sh", "-c", "until [ -e /written ]; do sleep 0.1; done")
	repair := s.takeBytes()
	harness.Within(t, time.Minute, "the first attempt has ended", func() bool {
		return s.Task(0, id).State != api.StateRunning
	})
	repair()
	got := s.Await(t, id, time.Minute)
	if len(got.Attempts) != 2 || got.Outputs == nil || got.Outputs.Lost != "" {
		t.Errorf("the task has the outputs %+v after the attempts %+v", got.Outputs, got.Attempts)
	}
	s.contains(got.Attempts[0].Reason, "its output files were lost, and the disk of its node")
}

// This test briefly uses up the machine's pseudo-terminals, so that no container can open one. It must therefore not
// run in parallel with other tests.
func TestASandboxThatTakesTheTerminalsGivesWay(t *testing.T) {
	s := newStage(t, 1)
	hog := s.team("hog")
	box := hog.prints("run", "-d", "--idle", "--ulimit", "nofile=8000", s.app)
	_, stderr, _ := hog.Ecsctl("exec", box, "sh", "-c", `for i in $(seq 20 5000); do eval "command exec $i<>/dev/ptmx" || break; done; sleep 60`)
	s.contains(stderr, "the node ran short of terminals")
	req := s.sleeps("0")
	req.TTY = true
	if got := s.team("other").Run(t, 0, req); got.Outcome != api.OutcomeExited {
		t.Errorf("a task with a terminal ended as %s: %s", got.Outcome, got.Reason)
	}
	hog.prints("exec", box, "sleep", "0")
}
