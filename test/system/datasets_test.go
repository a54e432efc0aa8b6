//go:build full

package system

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ecs/ops/check/doctor"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/runbook"
	"ecs/test/images"
)

// dataStage is a cluster whose agents a1 and a2 have the data sets ref, flaky and live for the team genomics. a1
// starts containers directly, and a2 through Docker Engine. a3 has no data sets.
type dataStage struct {
	*cluster // It has a key of the team.
	admin    *cluster
	dir      string
}

var dataAgents = []string{"a1", "a2"}

// `test/scripts/runtimes gvisor` runs this test in gVisor too.
func TestDatasets(t *testing.T) {
	t.Parallel()
	s := dataStage{dir: t.TempDir()}
	s.write(t, "v1/version", "GRCh38\n")
	s.write(t, "v1/tool", "#!/bin/sh\necho executed\n")
	s.write(t, "v1/large", strings.Repeat(rand.Text(), 1<<20))
	s.write(t, "flaky/version", "flaky\n")
	s.write(t, "live/version", "0\n")
	s.mount(t, "v1/part one", "tmpfs", "")
	s.write(t, "v1/part one/inner", "below\n")
	must(t, os.Symlink("v1", s.path("ref")))
	setting := fmt.Sprintf(".datasets=ref=%s:genomics,flaky=%s:genomics:vision,live=%s:genomics",
		s.path("ref"), s.path("flaky"), s.path("live"))
	s.admin = ownCluster(t, "--controls", "1", "--agents", "3", "--agent-cpus", "4", "--warm-count", "2",
		"--set", "a1"+setting, "--set", "a2"+setting, "--set", "a1.runtime=direct", "--set", "a2.runtime=docker")
	s.cluster = s.admin.as(t, api.KeyRequest{Team: "genomics"})
	must(t, images.EnsureTree(t.Context(), harness.Engine))

	page := runbook.NewRunner(t, runbook.Cluster, s.shell(t.TempDir()), "../../docs/tasks/datasets.md")
	page.Names["busybox"] = harness.Busybox
	page.Run("datasets.md", "Read your machines' data sets")
	for _, agent := range dataAgents {
		t.Run("no write succeeds on "+agent, func(t *testing.T) { s.noWriteSucceeds(t, agent) })
		t.Run("new parent directories on "+agent, func(t *testing.T) {
			s.printsExactly(t, withData("ref:/new/a/b", agent, "stat -c %a /new /new/a"), "755\n755\n")
		})
		t.Run("swaps on "+agent, func(t *testing.T) { s.swaps(t, agent) })
		t.Run("a deletion under a task on "+agent, func(t *testing.T) { s.deletionUnderTask(t, agent) })
		t.Run("a slow deletion on "+agent, func(t *testing.T) { s.slowDeletion(t, agent) })
		t.Run("a deletion under a sandbox on "+agent, func(t *testing.T) { s.deletionUnderSandbox(t, agent) })
		if !inGVisor() { // gVisor does not say why a start has failed.
			t.Run("a file in the way on "+agent, func(t *testing.T) { s.fileInTheWay(t, agent) })
		}
	}
	t.Run("a volume inside the data", s.volumeInside)
	t.Run("another team", s.anotherTeam)
	t.Run("saves and resumes", s.savesAndResumes)
	t.Run("failures and a new version", s.failuresAndNewVersion)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s dataStage) path(name string) string { return filepath.Join(s.dir, name) }

// write makes a file that its mode protects from nobody.
func (s dataStage) write(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(s.path(name)), 0o777))
	must(t, errors.Join(os.WriteFile(s.path(name), []byte(text), 0o777), os.Chmod(s.path(name), 0o777)))
}

// mount mounts a file system until the end of the test, or until unmount is called.
func (s dataStage) mount(t *testing.T, name, kind, options string) (unmount func()) {
	t.Helper()
	must(t, os.MkdirAll(s.path(name), 0o777))
	must(t, unix.Mount("ecs-test", s.path(name), kind, 0, options))
	unmount = func() { _ = unix.Unmount(s.path(name), unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) }
	t.Cleanup(unmount)
	return unmount
}

// hang covers a directory with a FUSE file system whose daemon never responds.
func (s dataStage) hang(t *testing.T, name string) (repair func()) {
	t.Helper()
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	must(t, err)
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other", device.Fd())
	unmount := s.mount(t, name, "fuse", options)
	repair = func() { _ = device.Close(); unmount() }
	t.Cleanup(repair)
	return repair
}

// withData returns a request for a script that has one data set. An empty agent means any.
func withData(dataset, agent, script string) api.TaskRequest {
	req := api.TaskRequest{Image: harness.Busybox, Datasets: []string{dataset}, Command: harness.Sh(script),
		Isolation: os.Getenv("ECS_TEST_ISOLATION")}
	if agent != "" {
		req.Placement.Constraints = []string{"node.name==" + agent}
	}
	return req
}

// printsExactly runs a task that must succeed with the given output.
func (c *cluster) printsExactly(t *testing.T, req api.TaskRequest, want string) api.Task {
	t.Helper()
	got := c.Run(t, 0, req)
	if harness.CodeOf(got) != "0" || got.Stdout.Data != want {
		t.Fatalf("got %s %s, %+v and %+v, want %q", got.Outcome, got.Reason, got.Stdout, got.Stderr, want)
	}
	return got
}

func (s dataStage) noWriteSucceeds(t *testing.T, agent string) {
	req := withData("ref:/data/ref", agent, `cd /data/ref; cat version "part one/inner"; ./tool
		for file in version "part one/inner"; do
			dir=$(dirname "$file")
			for change in 'echo x >>"$file"' 'rm "$file"' 'mv "$file" "$dir/moved"' 'chmod 0 "$file"' 'chown 1 "$file"' \
				'touch "$file"' 'mkdir "$dir/new"' 'mknod "$dir/null" c 1 3' 'ln "$file" /tmp/link' \
				'mount -o remount,bind,rw "$dir"' 'unshare -Urm mount -o remount,bind,rw "$dir"' \
				'exec 3<"$file"; echo x >>/proc/self/fd/3'; do
				(eval "$change") 2>/dev/null && echo "$change has succeeded for $file"
			done
		done; grep ' /data/ref[^ ]* rw' /proc/self/mountinfo; true`)
	req.CapAdd, req.User = []string{"ALL"}, "0"
	s.printsExactly(t, req, "GRCh38\nbelow\nexecuted\n")
}

// A path that the image uses for a file is the caller's mistake, and not a reason to try again.
func (s dataStage) fileInTheWay(t *testing.T, agent string) {
	for _, path := range []string{"/etc/passwd", "/etc/passwd/below"} {
		got := s.Run(t, 0, withData("ref:"+path, agent, "true"))
		if got.Outcome != api.OutcomeStartFailed || !strings.Contains(got.Reason, path) || len(got.Attempts) != 1 {
			t.Errorf("%s: got %s after %d attempts: %s", path, got.Outcome, len(got.Attempts), got.Reason)
		}
	}
}

// The image has the volume /srv/volume, which Docker Engine would mount on top of the data.
func (s dataStage) volumeInside(t *testing.T) {
	req := withData("ref:/srv", "a2", "true")
	req.Image = images.Tree
	if got := s.Run(t, 0, req); got.Outcome != api.OutcomeStartFailed || !strings.Contains(got.Reason, "/srv/volume") {
		t.Errorf("got %s: %s, want a refusal that names the volume", got.Outcome, got.Reason)
	}
	req = withData("ref:/srv/volume", "a2", "cat /srv/volume/version")
	req.Image = images.Tree
	s.printsExactly(t, req, "GRCh38\n")
}

func (s dataStage) anotherTeam(t *testing.T) {
	other := s.admin.as(t, api.KeyRequest{Team: "vision"})
	other.printsExactly(t, withData("flaky:/data", "", "cat /data/version"), "flaky\n")
	refusal := func(name string) string {
		status, header, body := other.Call(0, http.MethodPost, "/v2/tasks", withData(name+":/data", "", "true"))
		if status != http.StatusUnprocessableEntity {
			t.Fatalf("got %d %s for %s, want a refusal", status, body, name)
		}
		return strings.ReplaceAll(harness.Problem(t, header, body).Detail, name, "NAME")
	}
	if known, unknown := refusal("ref"), refusal("xyz"); known != unknown {
		t.Errorf("the refusals tell the names apart:\n%s\n%s", known, unknown)
	}
	listed, said, _ := other.Ecsctl("datasets")
	if !strings.Contains(listed, "flaky") || strings.Contains(listed, "ref") {
		t.Errorf("want only the team's own data set in:\n%s%s", listed, said)
	}
}

// The data is much larger than the limit on the sandbox's disk, and is mounted in a volume of the image.
func (s dataStage) savesAndResumes(t *testing.T) {
	req := api.TaskRequest{Image: images.Tree, Datasets: []string{"ref:/srv/volume/ref", "flaky:/mnt/flaky"},
		Resources: api.Resources{Disk: 8 << 20}, Lease: api.Duration(2 * time.Minute)}
	b := s.openBox(t, req)
	b.sh(t, "echo own >/srv/volume/own; mv /mnt /moved; touch /mnt")
	if _, err := b.Pause(t.Context()); err == nil || !strings.Contains(err.Error(), "in the way of /mnt/flaky") {
		t.Fatalf("got %v, want no pause from which the sandbox could not resume", err)
	}
	b.sh(t, "rm /mnt")
	for range dataAgents {
		agent := s.agentOf(t, b.ID())
		harness.Signal(t, agent.PID, syscall.SIGKILL)
		s.admin.Restart(t, agent)
		s.admin.Back(t, agent)
		b.sh(t, "true")
		image := b.commit(t, "without-data")
		s.printsExactly(t, api.TaskRequest{Image: image.Name, Isolation: os.Getenv("ECS_TEST_ISOLATION"),
			Command: harness.Sh("cat /srv/volume/own; find /srv/volume/ref /mnt /moved -type f 2>/dev/null; true"),
		}, "own\n")
		b.pause(t)
		s.admin.prints(t, "nodes", "drain", agent.Name)
		b.resume(t)
		got := b.sh(t, "cat /srv/volume/own /srv/volume/ref/version")
		if now := s.agentOf(t, b.ID()).Name; got != "own\nGRCh38\n" || now == agent.Name || now == "a3" {
			t.Fatalf("got %q on %s after a pause on %s", got, now, agent.Name)
		}
		s.admin.prints(t, "nodes", "undrain", agent.Name)
	}
}

// agentOf returns the agent of a task's last attempt.
func (s dataStage) agentOf(t *testing.T, id string) harness.Node {
	t.Helper()
	attempts := s.Task(0, id).Attempts
	for _, n := range s.admin.ListNodes(t) {
		for _, agent := range s.admin.Agents() {
			if n.ID == attempts[len(attempts)-1].Node && n.Name == agent.Name {
				return agent
			}
		}
	}
	t.Fatalf("no agent has run %+v", attempts)
	return harness.Node{}
}

func (s dataStage) failuresAndNewVersion(t *testing.T) {
	for _, agent := range dataAgents {
		harness.Within(t, time.Minute, "a task with data gets a warm container on "+agent, func() bool {
			return s.printsExactly(t, withData("ref:/ref", agent, "cat /ref/version"), "GRCh38\n").Warm == "hit"
		})
	}
	s.write(t, "v2/version", "T2T\n")
	must(t, errors.Join(os.Symlink("v2", s.path("next")), os.Rename(s.path("next"), s.path("ref"))))
	repair := s.hang(t, "flaky")
	// The agents have not noticed yet, so these tasks reach them.
	var waiting []api.Task
	for i := range 6 {
		waiting = append(waiting, s.Start(t, 0, withData("flaky:/elsewhere", dataAgents[i%2], "cat /elsewhere/version")))
	}
	s.awaitProblem(t, "does not respond")
	for _, agent := range dataAgents {
		harness.Within(t, time.Minute, "the new version on "+agent, func() bool {
			return s.Run(t, 0, withData("ref:/ref", agent, "cat /ref/version")).Stdout.Data == "T2T\n"
		})
	}
	found := doctor.Run(t.Context(), doctor.Machine{AgentDir: filepath.Join(s.Dir, "a1", "data")}.Checks())
	cluster, _, _ := s.admin.Ecsctl("doctor", "--cluster")
	for _, said := range []string{fmt.Sprint(found), cluster} {
		if !strings.Contains(said, s.path("flaky")+" does not respond") {
			t.Errorf("doctor does not say why the data set is withdrawn: %s", said)
		}
	}

	repair()
	for _, started := range waiting {
		if got := s.Await(t, started.ID, time.Minute); cmp.Or(got.Stdout, &api.Stream{}).Data != "flaky\n" {
			t.Errorf("got %s %s, want that the task has waited for its data", got.Outcome, got.Reason)
		}
	}
	must(t, os.Remove(s.path("flaky/version")))
	s.Start(t, 0, withData("flaky:/other", "a1", "true"))
	s.Start(t, 0, withData("flaky:/other", "a2", "true"))
	s.awaitProblem(t, "is empty")
}

// awaitProblem waits until `ecsctl nodes ls` has a problem for both agents.
func (s dataStage) awaitProblem(t *testing.T, problem string) {
	t.Helper()
	harness.Within(t, time.Minute, "nodes ls says "+problem, func() bool {
		stdout, stderr, _ := s.admin.Ecsctl("nodes", "ls")
		count := 0
		for _, n := range s.admin.ListNodes(t) {
			count += strings.Count(fmt.Sprint(n.Datasets), problem)
		}
		return count == len(dataAgents) && strings.Contains(stdout+stderr, problem)
	})
}
