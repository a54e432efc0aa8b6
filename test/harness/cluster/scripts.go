package cluster

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
)

// Script is a bash script that uses ecsctl. $IMAGE is busybox, and $GROUP a label for its tasks.
type Script struct {
	*exec.Cmd
	c      *Cluster
	group  string
	Errors bytes.Buffer // what the script has written to stderr
}

func (c *Cluster) Script(t *testing.T, text string, env ...string) *Script {
	t.Helper()
	return c.ScriptWithin(t, time.Minute, text, env...)
}

// ScriptWithin is Script with another time limit.
func (c *Cluster) ScriptWithin(t *testing.T, limit time.Duration, text string, env ...string) *Script {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	s := &Script{Cmd: exec.CommandContext(ctx, "bash", "-c", "PATH="+Binaries+":$PATH\n"+text), c: c, group: "script=" + rand.Text()}
	s.Env = append(append(c.Env(), "IMAGE="+Busybox, "GROUP="+s.group), env...)
	s.Dir, s.Stderr, s.SysProcAttr = t.TempDir(), &s.Errors, &syscall.SysProcAttr{Setpgid: true}
	s.Cancel = func() error { return syscall.Kill(-s.Process.Pid, syscall.SIGKILL) }
	t.Cleanup(func() {
		cancel()
		for _, task := range s.tasks(t) {
			c.Call(s.node(), "POST", "/v2/tasks/"+task.ID+"/cancel?grace=0s&wait=20s", nil)
		}
	})
	return s
}

// Prints runs the script and checks its stdout.
func (s *Script) Prints(t *testing.T, want string) {
	t.Helper()
	if got, err := s.Output(); string(got) != want || err != nil {
		t.Errorf("got %q, %v, want %q; stderr:\n%s", got, err, want, &s.Errors)
	}
}

// node returns the index of the first control node that answers, because the test may have killed one.
func (s *Script) node() int {
	for i := range s.c.Endpoints {
		if status, _, _ := s.c.Get(i, "/v2/tasks?limit=1"); status != 0 {
			return i
		}
	}
	return 0 // the caller's request fails, and says why
}

func (s *Script) tasks(t *testing.T) []api.Task {
	t.Helper()
	var list api.TaskList
	if _, _, body := s.c.Get(s.node(), "/v2/tasks?label="+s.group); json.Unmarshal(body, &list) != nil {
		t.Fatalf("list: %s", body)
	}
	return list.Tasks
}

// Leaves checks that the script has started one task, and how that is now.
func (s *Script) Leaves(t *testing.T, cancelled bool) {
	t.Helper()
	tasks := s.tasks(t)
	if len(tasks) != 1 {
		t.Fatalf("got %d tasks, want 1; stderr:\n%s", len(tasks), &s.Errors)
	}
	task := s.c.Task(s.node(), tasks[0].ID)
	if got := task.Outcome == api.OutcomeCancelled || task.Stopping == api.OutcomeCancelled; got != cancelled {
		t.Errorf("the task is %s %s, want cancelled: %v", task.State, task.Outcome, cancelled)
	}
}

// WantLines checks the output of a program that prints numbered lines.
func WantLines(t *testing.T, text string, lines int) {
	t.Helper()
	next := 0
	for in := bufio.NewScanner(strings.NewReader(text)); in.Scan(); next++ {
		if want := fmt.Sprint("line ", next); in.Text() != want {
			t.Fatalf("got %q, want %q", in.Text(), want)
		}
	}
	if next != lines {
		t.Errorf("got %d lines, want %d", next, lines)
	}
}

// CodeOf returns a task's exit code as text.
func CodeOf(t api.Task) string {
	if t.ExitCode == nil {
		return "without exit code"
	}
	return fmt.Sprint(*t.ExitCode)
}
