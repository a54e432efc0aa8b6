package main

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

// What users of docker and kubectl type works, or the message says what to use instead.
func TestHabitsOfDockerWork(t *testing.T) {
	for _, c := range []struct {
		args   []string
		status int
		says   string
	}{
		{[]string{"ps"}, 0, "t1"},
		{[]string{"ps", "-a"}, 0, "t1"},
		{[]string{"logs", "t1"}, 0, "out"},
		{[]string{"logs", "--last"}, 0, "out"},
		{[]string{"stop", "t1"}, 0, "t1"},
		{[]string{"kill", "web"}, 0, "t1"},
		{[]string{"wait", "t1"}, 0, "3\n"},
		{[]string{"inspect", "t1"}, 0, `"id": "t1"`},
		{[]string{"tasks", "show", "--last"}, 0, "t1"},
		{[]string{"tasks", "show", "--last", "t1"}, exitUsage, "leave out"},
		{[]string{"exec", "-it", "t1", "sh"}, exitUsage, "ecsctl attach"},
		{[]string{"run", "--rm", "busybox"}, 3, ""},
		{[]string{"run", "-v", "/a:/b", "busybox"}, exitService, "--file"},
		{[]string{"run", "-p", "80:80", "busybox"}, exitService, "egress"},
		{[]string{"run", "--gpus", "all", "busybox"}, exitService, "CPUs"},
	} {
		s := newService(t)
		s.task = finishedTask(api.OutcomeExited, 3)
		s.task.Stdout = &api.Stream{Bytes: 3, Kept: 3}
		s.state, s.output = api.StateFinished, map[string]string{api.Stdout: "out"}
		i := invoke(s)
		if status := i.main(c.args); status != c.status || !strings.Contains(i.out.String()+i.err.String(), c.says) {
			t.Errorf("%v: got status %d, %q and %q, want %d and %q", c.args, status, i.out, i.err, c.status, c.says)
		}
	}
}

// A stop leaves the program time, and kill does not.
func TestStopsLeaveTime(t *testing.T) {
	for _, c := range []struct {
		args              []string
		cancelled, killed int
	}{
		{[]string{"stop", "t1"}, 1, 0},
		{[]string{"stop", "-t", "5", "t1"}, 1, 0},
		{[]string{"tasks", "cancel", "--time", "0", "t1"}, 0, 1},
		{[]string{"kill", "t1"}, 0, 1},
	} {
		s := newService(t)
		s.state = api.StateRunning
		i := invoke(s)
		if status := i.main(c.args); status != 0 || s.cancelled != c.cancelled || s.killed != c.killed || !strings.Contains(i.out.String(), "t1") {
			t.Errorf("%v: got status %d, %q, cancelled %d times and killed %d times, want %d and %d", c.args, status, i.err, s.cancelled, s.killed, c.cancelled, c.killed)
		}
	}
}

func TestRunTakesTheUnitsOfDockerAndKubernetes(t *testing.T) {
	vars := filepath.Join(t.TempDir(), "vars")
	if err := os.WriteFile(vars, []byte("\ufeff# a comment\r\nA=1 # kept\r\n\r\n  HOST_ONE\r\nB=two words\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newService(t)
	i := invoke(s, "HOST_ONE=here")
	i.main([]string{"run", "--name", "web", "--env-file", vars, "-e", "A=2", "-m", "1Gi", "--timeout", "30", "busybox"})
	if len(s.submitted) != 1 {
		t.Fatalf("nothing was submitted: %s", i.err)
	}
	got := s.submitted[0]
	if got.Resources.Memory != 1<<30 || got.Timeouts.Run != api.Duration(30*time.Second) || got.Labels[nameLabel] != "web" ||
		!slices.Equal(got.Env, []string{"A=1 # kept", "HOST_ONE=here", "B=two words", "A=2"}) {
		t.Errorf("got %+v", got)
	}
}

func TestTasksAreFoundByTheBeginningOfTheirID(t *testing.T) {
	ids := []string{"01j8zk5m7q0000000000000003", "01j8zk5m7q0000000000000002", "01j8zk4aaa0000000000000001"}
	s := newService(t)
	s.list = ids
	client, err := api.New([]string{s.URL}, "k", "s")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if got, err := findTask(t.Context(), client, "01J8ZK4"); err != nil || got != ids[2] {
		t.Errorf("got %s, %v, want %s", got, err, ids[2])
	}
	if _, err := findTask(t.Context(), client, "01j8zk5"); err == nil || !strings.Contains(err.Error(), "several") {
		t.Errorf("with two tasks: got %v", err)
	}
	if got, err := findTask(t.Context(), client, "zzz"); err != nil || got != "zzz" {
		t.Errorf("without one: got %s, %v", got, err)
	}
}

// listed answers GET /v2/tasks.
func (s *service) listed(r *http.Request) api.TaskList {
	list := api.TaskList{Tasks: []api.Task{}}
	if label := r.URL.Query().Get("label"); label != "" && label != nameLabel+"=web" {
		return list
	}
	if s.list == nil {
		return api.TaskList{Tasks: []api.Task{s.task}}
	}
	for _, id := range s.list {
		list.Tasks = append(list.Tasks, api.Task{ID: id})
	}
	return list
}
