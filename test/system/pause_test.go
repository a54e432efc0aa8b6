//go:build full

package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

func TestPausedSandboxes(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	if err := images.EnsureTree(t.Context(), harness.Engine); err != nil {
		t.Fatal(err)
	}
	t.Run("in a row", c.pausesInARow)
	t.Run("forks", c.forksAreIndependent)
	t.Run("during writes", c.pausesDuringWrites)
	t.Run("lost answers", c.lostAnswersRunNothingTwice)
	t.Run("failures", c.failedPausesLeaveItRunning)
	if inGVisor() {
		t.Run("quota", c.quotaMovesWorkIntoGVisor)
	}
}

// quotaMovesWorkIntoGVisor sets the quota on isolation while an ordinary sandbox runs.
func (c *cluster) quotaMovesWorkIntoGVisor(t *testing.T) {
	team := c.as(t, api.KeyRequest{Team: "isolated"})
	b := team.openBox(t, api.TaskRequest{Isolation: api.IsolationDefault, Resources: api.Resources{Memory: 32 << 20}})
	c.wantSaid(t, 0, []string{"keys", "update", "team:isolated", "--isolation", "gvisor"}, "running tasks continue")
	if got := b.sh(t, "echo kept >/file; dmesg 2>&1; true"); strings.Contains(got, "gVisor") {
		t.Fatalf("the sandbox is in gVisor from the start: %s", got)
	}
	b.pause(t)
	b.resume(t)
	b.sh(t, "grep kept /file && dmesg | grep gVisor")
	team.wantSaid(t, 0, []string{"run", harness.Busybox, "dmesg"}, "Starting gVisor")
	team.wantSaid(t, 125, []string{"run", "--isolation", "default", harness.Busybox, "dmesg"}, "the quota isolation")
}

func (b box) pause(t *testing.T) {
	t.Helper()
	if got, err := b.Pause(t.Context()); err != nil || got.Paused == nil {
		t.Fatalf("pause: got %+v, %v", got, err)
	}
}

func (b box) resume(t *testing.T) {
	t.Helper()
	if _, err := b.Resume(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
}

// pausesInARow changes files at random between pauses. The long tests make more of them than an image can have layers.
func (c *cluster) pausesInARow(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{Image: images.Tree, Capabilities: "docker"})
	for i := range scale.Of(3, 150) {
		want := b.sh(t, "sleep 1000 >/dev/null 2>&1 & "+images.MutateTree(2000+i, 40)+" && "+images.ListTree)
		b.pause(t)
		if _, err := b.Commands(t.Context()); !errors.Is(err, &api.Problem{Code: api.CodePaused}) {
			t.Fatalf("a call into the paused sandbox: got %v", err)
		}
		harness.Within(t, time.Minute, "the container is removed", func() bool { return len(c.ContainersOf(t, b.ID())) == 0 })
		b.resume(t)
		if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(b.sh(t, "! pidof sleep && "+images.ListTree), "\n")); diff != "" {
			t.Fatalf("pause %d has changed the files (-before +after):\n%s", i+1, diff)
		}
	}
}

func (c *cluster) forksAreIndependent(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{Pull: api.PullNever, User: "1000", Workdir: "/tmp", SecretEnv: []string{"TOKEN=secret"},
		Files: []api.File{{Path: "/tmp/f", Content: api.NewContent([]byte("sent\n"))}}})
	wantForks := func(want string) {
		t.Helper()
		forks, err := b.Fork(t.Context(), api.ForkRequest{Count: 2})
		if err != nil || len(forks) != 2 {
			t.Fatalf("got %d forks, %v", len(forks), err)
		}
		for _, fork := range forks {
			if got := (box{Sandbox: fork}).sh(t, "echo $(id -u) $TOKEN $(cat f); echo fork >>f"); got != "1000 secret "+want+"\n" {
				t.Errorf("a fork has %q, want %q", got, want)
			}
			if err := fork.Kill(t.Context()); err != nil {
				t.Error(err)
			}
		}
	}
	b.sh(t, "echo one >>f")
	b.pause(t)
	wantForks("sent one")
	c.openBox(t, api.TaskRequest{Image: b.commit(t, "paused").Name}).sh(t, `grep one f && test -z "$TOKEN"`)
	b.resume(t)
	b.sh(t, "echo $TOKEN >>f")
	wantForks("sent one secret")
}

// pausesDuringWrites pauses a sandbox again and again, while calls resume it.
func (c *cluster) pausesDuringWrites(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{OnDeadline: api.OnDeadlinePause, AutoResume: true})
	var enough atomic.Bool
	var writes atomic.Int64
	var writing sync.WaitGroup
	stop := func() { enough.Store(true); writing.Wait() }
	defer stop()
	answered := make([][]string, 3)
	for w := range answered {
		writing.Go(func() {
			for i := 0; !enough.Load(); i++ {
				line := fmt.Sprintf("<%d-%d>", w, i)
				switch got, err := b.Run(t.Context(), api.ExecRequest{Command: harness.Sh("echo '" + line + "' >>/log")}); {
				case err == nil && *got.ExitCode == 0:
					answered[w] = append(answered[w], line)
					writes.Add(1)
				case !errors.Is(err, &api.Problem{Code: api.CodeRestarted}):
					t.Errorf("got %+v, %v", got, err)
					return
				}
			}
		})
	}
	for pauses := range scale.Of(3, 30) {
		harness.Within(t, time.Minute, "the sandbox takes writes", func() bool { return writes.Swap(0) > 0 })
		if _, err := b.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		harness.Within(t, time.Minute, "the sandbox runs again", func() bool {
			now := c.Task(0, b.ID())
			return now.State == api.StateRunning && now.Attempts[len(now.Attempts)-1].Number == pauses+2
		})
		writes.Store(0)
	}
	stop()
	log := b.sh(t, "cat /log")
	for _, lines := range answered {
		for _, line := range lines {
			if n := strings.Count(log, line); n != 1 {
				t.Errorf("the answered write %s is in the file %d times", line, n)
			}
		}
	}
}

// losingAnswer is a network that loses the first answer, and calls meanwhile before the client learns of that.
type losingAnswer struct {
	next      http.RoundTripper
	meanwhile func()
}

func (l *losingAnswer) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := l.next.RoundTrip(r)
	if err != nil || l.meanwhile == nil {
		return resp, err
	}
	resp.Body.Close()
	l.meanwhile()
	l.meanwhile = nil
	return nil, io.ErrUnexpectedEOF
}

func (c *cluster) lostAnswersRunNothingTwice(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{AutoResume: true})
	restarted := &api.Problem{Code: api.CodeRestarted}
	run := func(name string, want error, meanwhile func()) {
		t.Helper()
		unlucky := c.Client(t, api.WithTransport(&losingAnswer{c.HTTP.Transport, meanwhile})).Sandbox(b.ID())
		if _, err := unlucky.Run(t.Context(), api.ExecRequest{Name: name, Command: harness.Sh("echo ran >>/" + name)}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
		if got := b.sh(t, "cat /"+name); got != "ran\n" {
			t.Errorf("%s: the command has written %q", name, got)
		}
	}
	run("undisturbed", nil, func() {})
	run("paused", restarted, func() { b.pause(t) })
	run("resumed", restarted, func() { b.pause(t); b.resume(t) })
	b.pause(t)
	first := time.Now()
	run("paused-before", nil, func() {})

	again := api.ExecRequest{Name: "paused-before", Command: []string{"true"}, FirstTry: first}
	if _, err := b.Run(t.Context(), again); !errors.Is(err, &api.Problem{Code: api.CodeKeyConflict}) {
		t.Errorf("another command with a known name: got %v", err)
	}
	b.pause(t)
	if _, err := b.Run(t.Context(), again); !errors.Is(err, restarted) {
		t.Errorf("a call that the caller has repeated: got %v", err)
	}
}

func (c *cluster) failedPausesLeaveItRunning(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{})
	b.sh(t, "touch /.wh.name; sleep 1000 >/dev/null 2>&1 &")
	if _, err := b.Pause(t.Context()); !errors.Is(err, &api.Problem{Code: api.CodeCannotCommit}) {
		t.Fatalf("a file that no image can have: got %v", err)
	}
	b.sh(t, "pidof sleep && rm /.wh.name && fallocate -l 4G /slow")
	container := c.ContainerOf(t, b.ID())
	ctx, giveUp := context.WithCancel(t.Context())
	var pausing sync.WaitGroup
	defer pausing.Wait()
	defer giveUp()
	pausing.Go(func() { _, _ = b.Pause(ctx) })
	harness.Within(t, time.Minute, "the sandbox is frozen", container.Frozen)
	giveUp()
	b.sh(t, "pidof sleep && rm /slow")
	b.pause(t)
}
