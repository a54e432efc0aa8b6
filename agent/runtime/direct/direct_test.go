//go:build full

package direct_test

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/runtimetest"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/test/images"
)

// rootEngine returns a Docker client for a test that starts containers directly, that is, without Docker. It skips the
// test unless the user is root.
func rootEngine(t testing.TB) *client.Client {
	c := engine(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root to start containers without the engine")
	}
	return c
}

// directDirs returns the directories of the containers that node n1 has started directly and whose ids begin with
// prefix.
func directDirs(t testing.TB, c *client.Client, cluster, prefix string) (found []string) {
	t.Helper()
	info, err := c.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if found, err = direct.Containers(info, cluster, "n1"); err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(found, func(dir string) bool { return !strings.HasPrefix(filepath.Base(dir), prefix) })
}

func TestDirectConformance(t *testing.T) {
	c := rootEngine(t)
	tried := directRuntime(t, c, newCluster(t, c), false)
	runtimetest.Run(t, func(t *testing.T) runtimetest.Harness {
		cluster := newCluster(t, c)
		network := task.Network(os.Getenv("ECS_TEST_NETWORK"))
		h := harness(t, c, cluster, func(t testing.TB, cfg direct.Config) *direct.Runtime {
			cfg.Mode, cfg.Egress = direct.ModeDirect, network != ""
			r := runtimeWith(t, cfg)
			r.SkipDirectProbe(tried)
			return r
		})
		h.Network = network
		each := func(t *testing.T, prefix string, do func(*oci.Container, context.Context) error) {
			for _, dir := range directDirs(t, c, cluster, prefix) {
				box := oci.At(dir)
				// oci.At opens a handle to the container's first process. Close the handle, or this test could reap the
				// process and take the exit code away from the runtime under test.
				box.Close()
				if err := do(box, t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		h.Strike = func(t *testing.T, tok task.AttemptID, how runtimetest.Strike) {
			if each(t, string(tok.Task), (*oci.Container).Kill); how == runtimetest.RemoveIt {
				each(t, string(tok.Task), (*oci.Container).Remove)
			}
		}
		h.KillWarm = func(t *testing.T) { each(t, "parked-", (*oci.Container).Kill) }
		h.Count = func(t *testing.T) int { return len(directDirs(t, c, cluster, "")) }
		return h
	})
}

// This test checks that an installed crun is really used. If crun refused the engine's configuration, the agent would
// fall back to runc, and the other tests would still pass.
func TestDirectStartsUseTheInstalledCrun(t *testing.T) {
	c := rootEngine(t)
	want := "runc"
	if hasRecentCrun(t) {
		want = "crun"
	}
	if e, err := directRuntime(t, c, newCluster(t, c), false).Probe(t.Context()); err != nil || e.Direct != want {
		t.Errorf("got %+v, %v; want %s", e, err, want)
	}
}

// hasRecentCrun reports whether crun 1.8.1 or later is installed. The documentation promises that the agent then uses
// crun. The function does not use the version check of package oci, so that the test notices a bug in that check.
func hasRecentCrun(t *testing.T) bool {
	said, err := exec.CommandContext(t.Context(), "crun", "--version").Output()
	if errors.Is(err, exec.ErrNotFound) {
		return false
	}
	var major, minor, patch int
	// Some versions, such as 1.21, have only two numbers.
	read, _ := fmt.Sscanf(string(said), "crun version %d.%d.%d", &major, &minor, &patch)
	if err != nil || read < 2 {
		t.Fatalf("crun --version: got %q, %v; want a version", said, err)
	}
	return slices.Compare([]int{major, minor, patch}, []int{1, 8, 1}) >= 0
}

func TestCommandsInDirectContainers(t *testing.T) {
	c := rootEngine(t)
	checkHelper(t, directRuntime(t, c, newCluster(t, c), false), imageOf(t, c, images.Busybox), "")
}

// waiting is a container whose shell script has started and is blocked on reading its standard input. The method finish
// lets the rest of the script run.
type waiting struct {
	runtime.Container
	request runtime.StartRequest
	out     strings.Builder
}

func startWaiting(t *testing.T, r *direct.Runtime, in runtime.Image, s task.Spec, rest string) *waiting {
	t.Helper()
	s.OpenStdin, s.Command = true, []string{"sh", "-c", "exec 2>&1; read line; " + rest}
	w := &waiting{request: requestOf(in, s)}
	w.request.Output = runtime.Sink{Stdout: &w.out, Stderr: io.Discard}
	var err error
	if w.Container, err = r.Create(t.Context(), w.request); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Remove(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := w.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *waiting) finish(t *testing.T) (runtime.Exit, string) {
	t.Helper()
	if err := w.Input(t.Context(), []byte("\n"), true); err != nil {
		t.Fatal(err)
	}
	exit, err := w.Wait(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return exit, w.out.String()
}

func directRuntime(t *testing.T, c *client.Client, cluster string, egress bool) *direct.Runtime {
	t.Helper()
	r := runtimeWith(t, direct.Config{Client: c, Cluster: cluster, Node: "n1", Mode: direct.ModeDirect, StateDir: stateDir(t),
		Egress: egress, Reach: denying(denied)})
	e, err := r.Probe(t.Context())
	if err != nil || e.Direct == "" {
		t.Fatalf("probe: got %+v, %v; want direct starts", e, err)
	}
	t.Logf("%s, with %s", e.Description, e.Direct)
	return r
}

// ociConfig reads the OCI configuration in dir, and removes the values that differ from one container to the next.
//
// It keeps only the first keepRlimits rlimits, which are the ones that Docker writes into the configuration. Docker's
// containers inherit their other limits from the daemon. A container that is started without Docker cannot inherit
// those, so its configuration has extra entries for them.
func ociConfig(t *testing.T, dir string, keepRlimits int) (config map[string]any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "config.json"))
	if err == nil {
		err = json.Unmarshal(regexp.MustCompile(`NONCE=\w+`).ReplaceAll(text, nil), &config)
	}
	if err != nil {
		t.Fatal(err)
	}
	// The agent writes an older OCI version than Docker does, because some releases of crun accept only that version.
	delete(config, "ociVersion")
	// Only Docker's container has hooks. Docker uses one to set up the network, which the agent does without a hook.
	delete(config, "hooks")
	delete(config["root"].(map[string]any), "path")
	delete(config["linux"].(map[string]any), "cgroupsPath")
	// The mounts are compared as a map, because the engine lists them in varying order.
	mounts := map[any]any{}
	for _, m := range config["mounts"].([]any) {
		m := m.(map[string]any)
		if mounts[m["destination"]] = m; m["type"] == "bind" {
			options := m["options"].([]any)
			if source, err := os.Stat(m["source"].(string)); err == nil && !source.IsDir() && slices.Contains(options, "rro") {
				// For a file, the agent replaces "rro" (recursively read-only) with "ro". The two mean the same,
				// because nothing can be mounted below a file.
				options[slices.Index(options, "rro")] = "ro"
			}
			delete(m, "source")
		}
	}
	config["mounts"] = mounts
	process := config["process"].(map[string]any)
	// PATH depends on the image, so it may differ between the two containers. The difference is harmless: this is the
	// environment of ecs-init, which does not use PATH.
	process["env"] = slices.DeleteFunc(process["env"].([]any), func(v any) bool { return strings.HasPrefix(v.(string), "PATH=") })
	// Drop the extra rlimits that only the container started without Docker lists. The test checks them in another way:
	// it compares /proc/self/limits in the two containers.
	process["rlimits"] = process["rlimits"].([]any)[:keepRlimits]
	return config
}

// compareConfigs compares the OCI configurations of a container that Docker started and a container that the agent
// started without Docker.
func compareConfigs(t *testing.T, c *client.Client, cluster string, byDocker, byAgent *waiting) {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", inspect(t, c, byDocker.request.AttemptID).State.Pid))
	if err != nil {
		t.Fatal(err)
	}
	shim, dir := strings.Fields(string(stat))[3],
		directDirs(t, c, cluster, string(byAgent.request.AttemptID.Task)+".")[0]
	// Count the rlimits in Docker's configuration, because only those are compared. Docker always sets the limit on
	// core dumps. It also sets the limit on open files (nofile) if the task asks for one.
	rlimits := 1 + strings.Count(byAgent.request.Spec.Shape().Ulimits, "nofile")
	want, got := ociConfig(t, "/proc/"+shim+"/cwd", rlimits), ociConfig(t, dir, rlimits)
	// The seccomp rules can be compared only for the first container that is started without Docker. In later ones, an
	// annotation with the filter that crun has compiled replaces the rules.
	if notes, _ := got["annotations"].(map[string]any); notes["run.oci.seccomp_bpf_data"] != nil {
		if delete(notes, "run.oci.seccomp_bpf_data"); len(notes) == 0 {
			delete(got, "annotations")
		}
		delete(want["linux"].(map[string]any)["seccomp"].(map[string]any), "syscalls")
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("with %+v the configuration differs (-engine +direct):\n%s", byAgent.request.Spec.Resources, diff)
	}
}

func TestDirectIsolationIsTheEngines(t *testing.T) {
	isolationIsTheEngines(t, task.NetworkNone)
	isolationIsTheEngines(t, task.NetworkEgress)
}

func isolationIsTheEngines(t *testing.T, network task.Network) {
	c, egress := rootEngine(t), network == task.NetworkEgress
	cluster, busybox := newCluster(t, c), imageOf(t, c, images.Busybox)
	s := task.Spec{Network: network, CapAdd: []string{"MKNOD"}, Ulimits: []task.Ulimit{{Name: "nofile", Soft: 1500, Hard: 2000}},
		Resources: task.Resources{Memory: 48 << 20, Shm: 8 << 20, Pids: 77, MilliCPULimit: 700}}
	const view = `grep -E '^(Cap|Seccomp|NoNewPrivs|Umask|[UG]id|Groups|SigIgn)' /proc/self/status
		cat /proc/self/limits /proc/self/attr/current /proc/self/oom_score_adj /etc/hostname; env | sort; hostname; ls /sys/class/net
		stat -c %a:%u / /etc/hosts /etc/hostname /etc/resolv.conf; grep -E '^(search|options)' /etc/resolv.conf; ip link set eth0 down
		cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/net/ipv4/ping_group_range /sys/class/net/eth0/mtu /proc/sys/net/ipv6/conf/eth0/disable_ipv6
		ip route | cat - /etc/hosts | sed "s/$(hostname -i | grep -v :)/OWN/; s/ *$//"
		awk '$2 !~ "^/sys/fs/cgroup/" && $3 != "devtmpfs" && ($3 != "tmpfs" || $2 !~ "^/proc/") { print $2, substr($4, 1, 2) }' /proc/mounts | sort
		head -c 9 /proc/kcore /proc/keys /proc/timer_list; ls /sys/firmware; unshare -U true; mknod /loop b 7 250 && head -c 1 /loop
		cd /sys/fs/cgroup; cat memory.max pids.max cpu.max memory/memory.limit_in_bytes pids/pids.max cpu/cpu.cfs_quota_us; touch -c pids.max pids/pids.max`
	r := directRuntime(t, c, cluster, egress)
	theirs, ours := startWaiting(t, newRuntime(t, c, cluster, "n2", egress), busybox, s, view), startWaiting(t, r, busybox, s, view)
	compareConfigs(t, c, cluster, theirs, ours)
	// If the agent unpacks an image itself, Docker has no container of that image to copy the configuration from. The
	// agent then copies it from a container of another image. The result must still match Docker's configuration.
	unpacked := startWaiting(t, r, unpackedCopy(t, r, images.Busybox), s, view)
	compareConfigs(t, c, cluster, theirs, unpacked)
	_, want := theirs.finish(t)
	// The loop starts one more container, to cover the case that a container reuses the seccomp filter that crun has
	// compiled for an earlier one.
	for _, w := range []*waiting{ours, startWaiting(t, r, busybox, s, view), unpacked} {
		_, got := w.finish(t)
		if diff := cmp.Diff(want, got); diff != "" || !strings.Contains(got, "Seccomp:\t2") || !strings.Contains(got, "50331648") {
			t.Errorf("the program sees (-engine +direct):\n%s\n%s", diff, got)
		}
	}
}

// Tasks that were started without Docker survive a Docker prune, an attempt to force the removal of their image, and a
// stop of the Docker daemon. The test runs a daemon of its own, so that it can stop that daemon.
func TestDirectTasksDoNotNeedTheEngine(t *testing.T) {
	d := newDaemon(t)
	c := clientAt(t, d.host())
	r, busybox := directRuntime(t, c, newCluster(t, c), false), imageOf(t, c, images.Busybox)
	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		t.Run(how.String(), func(t *testing.T) {
			var all []*waiting
			for range 8 {
				all = append(all, startWaiting(t, r, busybox, task.Spec{}, "grep -c ^root: /etc/passwd | tee /out; exit 3"))
			}
			_, err1 := c.ContainersPrune(t.Context(), filters.NewArgs())
			_, err2 := c.ImagesPrune(t.Context(), filters.NewArgs(filters.Arg("dangling", "false")))
			if _, err := c.ImageRemove(t.Context(), busybox.ID, image.RemoveOptions{Force: true}); err == nil || err1 != nil || err2 != nil {
				t.Errorf("got %v and %v for the prunes, and %v for the removal; want only that refused", err1, err2, err)
			}
			d.stop(how)
			defer d.start()
			for _, w := range all {
				if exit, out := w.finish(t); exit.Code != 3 || exit.Interrupted != "" || out != "1\n" || listOut(t, w, "/out") != "out:2 " {
					t.Errorf("got %+v and %q, want its own end", exit, out)
				}
			}
		})
	}
}

func TestPruneAfterARestartSparesTheLayers(t *testing.T) {
	d := newDaemon(t)
	c := clientAt(t, d.host())
	w := startWaiting(t, directRuntime(t, c, newCluster(t, c), false), imageOf(t, c, images.Busybox), task.Spec{}, "grep -c ^root: /etc/passwd")
	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		d.stop(how)
		d.start()
		_, err1 := c.ContainersPrune(t.Context(), filters.NewArgs())
		_, err2 := c.ImagesPrune(t.Context(), filters.NewArgs(filters.Arg("dangling", "false")))
		_, err3 := c.ImageInspect(t.Context(), w.request.Image.ID)
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Errorf("after the engine was %s: %v", how, err)
		}
	}
	if exit, out := w.finish(t); exit.Code != 0 || out != "1\n" {
		t.Errorf("got %+v and %q, want the image's file", exit, out)
	}
}

// listOut returns the names, sizes and link targets of the files that CopyOut returns for path.
func listOut(t *testing.T, c runtime.Container, path string) (list string) {
	t.Helper()
	files, err := c.CopyOut(t.Context(), path)
	if err != nil {
		return err.Error()
	}
	defer files.Close()
	for in := tar.NewReader(files); ; {
		h, err := in.Next()
		if err != nil {
			return list
		}
		list += fmt.Sprintf("%s:%d%s ", h.Name, h.Size, h.Linkname)
	}
}

func TestDirectFilesStayInTheirContainer(t *testing.T) {
	c := rootEngine(t)
	made, err := c.ContainerCreate(t.Context(), &container.Config{Image: images.Busybox, NetworkDisabled: true,
		Cmd: []string{"sh", "-c", "mkdir -p /db/old && echo 1 >/db/old/table"}}, nil, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	ended, failed := c.ContainerWait(t.Context(), made.ID, container.WaitConditionNextExit)
	if err := c.ContainerStart(t.Context(), made.ID, container.StartOptions{}); err != nil {
		t.Error(err)
	} else {
		select {
		case <-ended:
		case err := <-failed:
			t.Error(err)
		}
	}
	withVolume, err := c.ContainerCommit(t.Context(), made.ID, container.CommitOptions{Changes: []string{"VOLUME /data/v /db"}})
	if err = errors.Join(err, c.ContainerRemove(t.Context(), made.ID, container.RemoveOptions{})); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := c.ImageRemove(context.Background(), withVolume.ID, image.RemoveOptions{}); err != nil {
			t.Error(err)
		}
	})
	r, outside := directRuntime(t, c, newCluster(t, c), false), t.TempDir()
	for range 2 { // The second container must see none of the files that the first has written.
		w := startWaiting(t, r, runtime.Image{ID: withVolume.ID}, task.Spec{},
			"cd /data/v && ls; echo hi >a; ln a b; mkfifo c; ln -s / /abs; ln -s ../../../../../../../.. /rel; "+
				// The next line tests that rename(2) works on a directory from the image. It opens a file, moves the
				// file's directory, and prints the open file's path, which must be the new one. If rename(2) failed, mv
				// would copy the directory and delete the original, so the open file would still have its old path.
				"exec 3</db/old/table; mv /db/old /db/new; readlink /proc/self/fd/3")
		if exit, out := w.finish(t); exit.Code != 0 || out != "/db/new/table\n" {
			t.Errorf("got %+v and %q, want an empty volume, and a directory of the image that was renamed", exit, out)
		}
		for path, want := range map[string]string{
			"/abs/rel/data/v": "v/:0 v/a:3 v/b:0v/a v/c:0 ", "/abs": "abs:0/ ", "/db": "db/:0 db/new/:0 db/new/table:2 ",
			"/abs" + outside: runtime.ErrNoPath.Error(), "/rel" + outside: runtime.ErrNoPath.Error(),
		} {
			if got := listOut(t, w, path); got != want {
				t.Errorf("%s: got %q, want %q", path, got, want)
			}
		}
	}
}

// This test starts a task without Docker, and then restarts the agent in ModeDocker. The agent must keep the task
// running.
//
// To start the task, the agent copied the configuration of an idle Docker container (a reference container). The agent
// must keep that container until the task ends, because it stops Docker from removing the task's image layers.
func TestDirectTaskIsAdoptedInAnotherMode(t *testing.T) {
	c := rootEngine(t)
	cfg := direct.Config{Client: c, Cluster: newCluster(t, c), Node: "n1", Mode: direct.ModeDirect, StateDir: stateDir(t)}
	first := runtimeWith(t, cfg)
	if _, err := first.Probe(t.Context()); err != nil {
		t.Fatal(err)
	}
	w := startWaiting(t, first, imageOf(t, c, images.Busybox), task.Spec{}, "echo hi")
	err := first.Close(t.Context())
	cfg.Mode = direct.ModeDocker
	next := runtimeWith(t, cfg)
	referencesAfterReap := func(keep bool) int {
		_, err := next.Reap(t.Context(), func(tok task.AttemptID) bool { return keep && tok == w.request.AttemptID })
		left, failed := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: of(cfg.Cluster, "n1")})
		if err != nil || failed != nil {
			t.Fatal(err, failed)
		}
		return len(left)
	}
	if n := min(referencesAfterReap(true), referencesAfterReap(true)); n != 1 || err != nil {
		t.Errorf("got %d templates and %v, want 1", n, err)
	}
	adopted, err := next.Adopt(t.Context(), runtime.Adoption{AttemptID: w.request.AttemptID, Spec: w.request.Spec, Output: w.request.Output})
	if err != nil {
		t.Fatal(err)
	}
	w.Container = adopted
	if _, out := w.finish(t); out != "hi\n" {
		t.Errorf("got %q", out)
	}
	if n, dirs := referencesAfterReap(false), directDirs(t, c, cfg.Cluster, ""); n != 0 || len(dirs) != 0 {
		t.Errorf("%d templates and %v are left", n, dirs)
	}
}

func TestFirstTaskAfterARestartIsStartedDirectly(t *testing.T) {
	c := rootEngine(t)
	cfg := direct.Config{Client: c, Cluster: newCluster(t, c), Node: "n1", Mode: direct.ModeDirect, StateDir: stateDir(t)}
	for i := range 2 {
		r := runtimeWith(t, cfg)
		_, err := r.Probe(t.Context())
		w := startWaiting(t, r, imageOf(t, c, images.Busybox), task.Spec{}, "true")
		if err = errors.Join(err, r.Close(t.Context())); err != nil || len(directDirs(t, c, cfg.Cluster, string(w.request.AttemptID.Task))) != 1 {
			t.Errorf("after %d restarts the task was not started directly: %v", i, err)
		}
	}
	if _, err := runtimeWith(t, cfg).Reap(t.Context(), func(task.AttemptID) bool { return false }); err != nil {
		t.Error(err)
	}
}

func TestFirstReapOnlyEndsManyContainers(t *testing.T) {
	c := rootEngine(t)
	cfg := direct.Config{Client: c, Cluster: newCluster(t, c), Node: "n1", Mode: direct.ModeDirect, StateDir: stateDir(t)}
	first := runtimeWith(t, cfg)
	_, err := first.Probe(t.Context())
	const many = 20
	for range many {
		startWaiting(t, first, imageOf(t, c, images.Busybox), task.Spec{}, "true")
	}
	if err = errors.Join(err, first.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	next := runtimeWith(t, cfg)
	for _, want := range []int{0, many} {
		if n, err := next.Reap(t.Context(), func(task.AttemptID) bool { return false }); n != want || err != nil {
			t.Errorf("%d were removed (%v), want %d", n, err, want)
		}
		for _, dir := range directDirs(t, c, cfg.Cluster, "") {
			if !cgroup.Empty(cgroup.At("/ecs/" + filepath.Base(dir))) {
				t.Errorf("%s still runs", dir)
			}
		}
	}
}
