//go:build full && long

package nodes_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
	"ecs/test/images"
)

// needs has an entry for each thing that a node needs in order to start a task. The entry's function breaks that thing
// on the agent a1. It returns a function that repairs the damage, or nil if the agent must repair it by itself.
var needs = map[string]func(*stage, *engine.Engine) (repair func()){
	"an engine that answers": func(s *stage, e *engine.Engine) func() {
		return s.stop(s.find("dockerd", e.Dir))
	},
	"containerd": func(s *stage, e *engine.Engine) func() { return s.stop(s.find("containerd", e.Dir)) },
	"the engine's socket": func(s *stage, e *engine.Engine) func() {
		return s.hide(filepath.Join(e.Dir, "docker.sock"))
	},
	"the fence": func(s *stage, _ *engine.Engine) func() { return s.stop(s.Agents()[0].FencePID) },
	"free bytes": func(s *stage, e *engine.Engine) func() {
		s.must(e.Disk.Fill())
		return func() { s.must(e.Disk.Free()) }
	},
	"free inodes": func(s *stage, _ *engine.Engine) func() { return s.takeInodes() },
	"a disk that accepts writes": func(s *stage, e *engine.Engine) func() {
		return s.chattr(filepath.Join(e.Dir, "lib", "*"))
	},
	"a disk that does not hang": func(s *stage, e *engine.Engine) func() {
		s.must(e.Disk.Freeze())
		return func() { s.must(e.Disk.Thaw()) }
	},
	"the journal": func(s *stage, e *engine.Engine) func() {
		return s.chattr(filepath.Join(string(e.Disk), "agent/journal"))
	},
	"the directory of containers": func(s *stage, e *engine.Engine) func() {
		return s.chattr(filepath.Join(string(e.Disk), "agent/containers"))
	},
	"the copy of ecs-init": func(s *stage, e *engine.Engine) func() {
		copies, _ := filepath.Glob(filepath.Join(string(e.Disk), "agent/containers/*init*"))
		s.must(os.Remove(copies[0]))
		s.must(os.WriteFile(copies[0], nil, 0o755))
		return nil
	},
	"the directory of a layer": func(s *stage, e *engine.Engine) func() {
		s.must(os.RemoveAll(s.layer(e)))
		return nil
	},
	"the content of a program": func(s *stage, e *engine.Engine) func() {
		s.must(os.Truncate(filepath.Join(s.layer(e), "bin/sleep"), 0))
		return nil
	},
	"the mode of a program": func(s *stage, e *engine.Engine) func() {
		s.must(os.Chmod(filepath.Join(s.layer(e), "bin/sleep"), 0o644))
		return nil
	},
	"file descriptors": func(s *stage, _ *engine.Engine) func() {
		var old unix.Rlimit
		pid := s.Agents()[0].PID
		s.must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &old))
		s.must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: old.Max}, nil))
		return func() { s.must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &old, nil)) }
	},
	"the operator's image": func(s *stage, e *engine.Engine) func() {
		s.app = images.Busybox
		s.engines[1].Load(s.t, s.app)
		return func() { e.Load(s.t, s.app) }
	},
}

func TestNoTaskFailsForWhatOneNodeLacks(t *testing.T) {
	shared := newStage(t, 2)
	for i, name := range slices.Sorted(maps.Keys(needs)) {
		t.Run(name, func(t *testing.T) {
			s := *shared
			s.t = t
			s.app = s.push(fmt.Sprint("need", i), nil)
			s.Run(t, 0, api.TaskRequest{Image: s.app, Command: []string{"missing"}, Placement: api.Placement{Constraints: []string{"node.name==a1"}}})
			func() {
				if repair := needs[name](&s, s.engines[0]); repair != nil {
					defer repair()
				}
				began, fresh := time.Now(), s
				fresh.app = s.push(fmt.Sprint("fresh", i), nil)
				var both sync.WaitGroup
				both.Go(func() { fresh.batch(fresh.sleeps("0.2"), 6) })
				s.batch(s.sleeps("0.2"), 24)
				both.Wait()
				t.Logf("after %s, a1 is unfit because of %q, and set aside for %+v", time.Since(began), s.node("a1").Unfit, s.node("a1").SetAside)
			}()
			harness.Within(t, 2*time.Minute, "a1 runs the image again", func() bool { return s.runsOn("a1") })
			if n := s.node("a2"); len(n.SetAside) > 0 {
				t.Errorf("the healthy node is set aside: %+v", n.SetAside)
			}
		})
	}
}

// layer returns the directory in which the node with engine e has unpacked the test's image, s.app.
func (s *stage) layer(e *engine.Engine) string {
	names := s.unpacked(e, "name")
	return filepath.Dir(names[slices.IndexFunc(names, func(path string) bool {
		name, _ := os.ReadFile(path)
		return strings.HasSuffix(s.app, "/"+string(name)+":1")
	})])
}

// find returns the PID of the process that runs program and has dir in its arguments. dir is the directory of one of
// this test's Docker engines, so other engines on the machine do not match.
func (s *stage) find(program, dir string) int {
	out, err := exec.Command("pgrep", "-f", "^(\\S*/)?"+program+" .*"+regexp.QuoteMeta(dir)).Output()
	s.must(err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(out)))
	s.must(err)
	return pid
}

func (s *stage) stop(pid int) (repair func()) {
	harness.Signal(s.t, pid, unix.SIGSTOP)
	return func() { harness.Signal(s.t, pid, unix.SIGCONT) }
}

func (s *stage) hide(path string) (repair func()) {
	s.must(os.Rename(path, path+".hidden"))
	return func() { s.must(os.Rename(path+".hidden", path)) }
}

// chattr makes the files that match a pattern immutable.
func (s *stage) chattr(pattern string) (repair func()) {
	paths, _ := filepath.Glob(pattern)
	s.must(exec.Command("chattr", append([]string{"+i"}, paths...)...).Run())
	return func() { s.must(exec.Command("chattr", append([]string{"-i"}, paths...)...).Run()) }
}

func TestDirectStartsReturnAfterAShortageOfInodes(t *testing.T) {
	s := newStage(t, 1)
	s.prints("run", s.app, "sleep", "0")
	// This test needs the agent's self-test for direct starts (starts without Docker) to run while the disk has no free
	// inodes. Once the self-test has passed, the agent repeats it only while containers fail to start. So:
	//  1. Make Docker's directories immutable, so that a start fails in Docker.
	//  2. Only then use up the inodes. Otherwise the start would fail before it reaches Docker.
	repair := s.chattr(filepath.Join(s.engines[0].Dir, "lib", "*"))
	s.prints("run", "-d", "--cap-add", "CHOWN", s.app, "sleep", "0")
	harness.Within(t, time.Minute, "a1 is unfit", func() bool { return s.node("a1").Unfit != "" })
	free := s.takeInodes()
	repair()
	if _, _, code := s.Ecsctl("doctor", "--cluster"); code != 1 {
		t.Errorf("doctor exits with %d, want 1", code)
	}
	// Leave the disk without free inodes long enough for the agent to run its self-test several times.
	time.Sleep(15 * time.Second)
	free()
	harness.Within(t, 2*time.Minute, "a1 starts containers directly again", func() bool {
		return s.node("a1").Unfit == "" && s.runsOn("a1") && strings.Contains(s.prints("nodes", "ls"), "direct/")
	})
}

func TestCommandsWaitWhileTheControlNodeIsAway(t *testing.T) {
	s := newStage(t, 1)
	var running sync.WaitGroup
	defer running.Wait()
	for _, text := range []string{
		"ecsctl wait $(ecsctl run -d --at-most-once $APP sleep 40) >&2",
		"echo | ecsctl run -i --at-most-once $APP sleep 40",
		"echo 40 | ecsctl batch run --at-most-once $APP sleep >&2",
	} {
		script := s.ScriptWithin(t, 2*time.Minute, text, "APP="+s.app)
		running.Go(func() {
			if err := script.Run(); err != nil || !strings.Contains(script.Errors.String(), "keeps trying") {
				t.Errorf("%s: got %v: %s", text, err, &script.Errors)
			}
		})
	}
	harness.Within(t, time.Minute, "the tasks run", func() bool { return s.node("a1").Attempts == 3 && s.runsOn("a1") })
	control := s.KillLeader(t)
	// The control node stays down for longer than the client normally retries a request. The commands must keep waiting
	// nevertheless.
	time.Sleep(35 * time.Second)
	s.Restart(t, control)
}

// On some machines, AppArmor forbids the processes in a container to send any signal except signal 0. This test
// imitates such a machine with a seccomp profile.
func TestANodeWhoseContainersCannotSendSignalsTakesNoTasks(t *testing.T) {
	profile := filepath.Join(t.TempDir(), "seccomp.json")
	s := &stage{t: t}
	s.must(os.WriteFile(profile, []byte(`{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
		{"names": ["kill"], "action": "SCMP_ACT_ERRNO", "args": [{"index": 1, "value": 0, "op": "SCMP_CMP_NE"}]}]}`), 0o644))
	e := engine.Start(t, engine.Options{Flags: []string{"--seccomp-profile", profile}})
	s.Cluster = harness.OwnWithEngines(t, []*engine.Engine{e}, "--controls", "1")
	e.Load(t, images.Busybox)
	s.prints("run", "-d", images.Busybox, "true")
	harness.Within(t, time.Minute, "a1 says why it is unfit", func() bool { return strings.Contains(s.node("a1").Unfit, "may not send signals") })
}

func TestARegistryThatIsDownSetsNoNodeAsideThoughOneHasTheImage(t *testing.T) {
	s := newStage(t, 2)
	s.prints("run", "--constraint", "node.name==a2", s.app, "sleep", "0")
	s.stopHub()
	s.batch(s.sleeps("1"), 20)
	if n := s.node("a1"); len(n.SetAside) > 0 {
		t.Errorf("a1 is set aside: %+v", n.SetAside)
	}
}
