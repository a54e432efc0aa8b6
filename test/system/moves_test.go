//go:build full

package system

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestMoves(t *testing.T) {
	t.Parallel()
	afterDown := func() {}
	t.Cleanup(func() { afterDown() })
	// Two agents are too small for all sandboxes, so each of the three has some to move.
	c := ownCluster(t, "--controls", "1", "--agents", "3", "--zones", "a", "--agent-cpus", "0.9")
	t.Run("all agents are replaced", c.replaceAgentsUnderWriters)
	t.Run("sandboxes that cannot move are named", c.nameUnmovable)
	afterDown = c.leaveSandboxBehind(t)
}

// fileWriter writes numbered files into a sandbox, in turns with a command and with an upload.
type fileWriter struct {
	box
	answered atomic.Int64 // the files from 0 to this number, exclusive
}

// run writes until stop is closed. Only a write that a move has cut off may fail, and it is then repeated.
func (w *fileWriter) run(t *testing.T, stop <-chan struct{}) {
	pace := time.NewTicker(250 * time.Millisecond)
	defer pace.Stop()
	for {
		if err := w.write(t, w.answered.Load()); err == nil {
			w.answered.Add(1)
		} else if !isCutOff(err) {
			t.Errorf("write %d into %s at %s: %v", w.answered.Load(), w.ID(), time.Now().UTC(), err)
			if now, err := w.client.Get(t.Context(), w.ID()); err == nil {
				t.Logf("its attempts: %+v", now.Attempts)
			}
			return
		}
		select {
		case <-pace.C:
		case <-stop:
			return
		}
	}
}

// isCutOff also accepts the report of a command that the move has found running, but that has ended just in time.
func isCutOff(err error) bool {
	isReport := errors.Is(err, &api.Problem{Code: api.CodeRolledBack}) && strings.Contains(err.Error(), "files are kept")
	return isReport || errors.Is(err, &api.Problem{Code: api.CodeRestarted})
}

func (w *fileWriter) write(t *testing.T, n int64) error {
	number := strconv.FormatInt(n, 10)
	if n%2 == 0 {
		return w.WriteFile(t.Context(), "/tmp/"+number, []byte(w.ID()+number+"\n"))
	}
	got, err := w.Run(t.Context(), api.ExecRequest{Command: harness.Sh("echo " + w.ID() + number + " >/tmp/" + number)})
	if err == nil && (got.ExitCode == nil || *got.ExitCode != 0) {
		err = fmt.Errorf("the command has failed: %+v", got)
	}
	return err
}

func (c *cluster) replaceAgentsUnderWriters(t *testing.T) {
	var writers []*fileWriter
	for range 20 {
		writers = append(writers, &fileWriter{box: c.openBox(t, api.TaskRequest{Resources: api.Resources{Memory: 32 << 20}})})
	}
	var writing sync.WaitGroup
	stop := make(chan struct{})
	finish := sync.OnceFunc(func() { close(stop); writing.Wait() })
	defer finish()
	for _, w := range writers {
		writing.Go(func() { w.run(t, stop) })
	}
	old := c.Agents()
	for _, remove := range []func(){
		func() { c.wantSaid(t, 0, []string{"dev", "remove", old[0].Name, "--dir", c.Dir}, "is saved") },
		func() { c.wantSaid(t, 0, []string{"leave", "--node", old[1].Name}, "is saved") },
		func() {
			if err := syscall.Kill(old[2].PID, syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			harness.Within(t, 3*time.Minute, "the agent has ended", func() bool { return !harness.Alive(old[2].PID) })
		},
	} {
		c.dev(t, "add", "--agents", "1")
		remove()
		var before []int64
		for _, w := range writers {
			before = append(before, w.answered.Load())
		}
		for i, w := range writers {
			harness.Within(t, 2*time.Minute, "each sandbox takes writes", func() bool { return w.answered.Load() > before[i]+1 || t.Failed() })
		}
	}
	finish()
	var writes, moves int
	for _, w := range writers {
		n := int(w.answered.Load())
		if lost := w.sh(t, fmt.Sprintf(`for i in $(seq 0 %d); do read -r x </tmp/$i; [ "$x" = %s$i ] || echo $i; done`, n-1, w.ID())); lost != "" {
			t.Errorf("%s has lost the answered writes %v", w.ID(), strings.Fields(lost))
		}
		got, err := w.client.Get(t.Context(), w.ID())
		if err != nil || got.Moves == 0 {
			t.Fatalf("got %+v, %v, want a sandbox that shows its moves", got, err)
		}
		writes, moves = writes+n, moves+got.Moves
	}
	t.Logf("%d answered writes and %d moves", writes, moves)
}

// wantSaid runs ecsctl, and checks its exit status and its messages.
func (c *cluster) wantSaid(t *testing.T, status int, args []string, patterns ...string) {
	t.Helper()
	stdout, stderr, code := c.Ecsctl(args...)
	for _, want := range patterns {
		if code != status || !regexp.MustCompile(want).MatchString(stderr+stdout) {
			t.Fatalf("ecsctl %s: got the status %d, want %d and %q:\n%s%s", args, code, status, want, stdout, stderr)
		}
	}
}

func (c *cluster) nameUnmovable(t *testing.T) {
	const first, second, third = "a4", "a5", "a6" // the replacements
	open := func(constraints ...string) box {
		return c.openBox(t, api.TaskRequest{Resources: api.Resources{Memory: 32 << 20}, Placement: api.Placement{Constraints: constraints}})
	}
	const spoil = "touch /tmp/.wh.file" // no image can have such a name
	c.wantSaid(t, 0, []string{"nodes", "drain", second, third}, "draining")
	free, unsavable, bound := open(), open(), open("node.name=="+first)
	unsavable.sh(t, spoil)
	c.wantSaid(t, 0, []string{"nodes", "undrain", second}, "ready")
	c.wantSaid(t, 0, []string{"nodes", "drain", first}, "3 sandboxes stay .* --move")
	c.wantSaid(t, 1, []string{"nodes", "drain", "--move", first}, free.ID()+".* is saved", unsavable.ID()+`.* stays: .*\.wh\.`, bound.ID()+".* stays: no other node")
	unsavable.sh(t, "true")
	c.wantSaid(t, 1, []string{"leave", "--node", first}, bound.ID()+".* is saved", unsavable.ID()+`.* cannot be saved: .*\.wh\.`, "could not save 1 of")

	free.sh(t, spoil)
	c.wantSaid(t, 1, []string{"leave", "--data-dir", filepath.Join(c.Dir, second, "data")}, free.ID()+`.* cannot be saved: .*\.wh\.`, "could not save 1 of")
}

// leaveSandboxBehind returns a check that the removal of the cluster has cancelled a sandbox instead of saving it.
func (c *cluster) leaveSandboxBehind(t *testing.T) (check func()) {
	agents := c.Agents()
	c.wantSaid(t, 0, []string{"nodes", "undrain", agents[len(agents)-1].Name}, "ready")
	id := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Idle: true}).ID
	log, err := os.Open(filepath.Join(c.Dir, "c1", "daemon.log"))
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		defer log.Close()
		if text, err := io.ReadAll(log); err != nil || !regexp.MustCompile(id+`.*"cancelled"`).Match(text) {
			t.Errorf("the log does not say that the last sandbox was cancelled (%v)", err)
		}
	}
}
