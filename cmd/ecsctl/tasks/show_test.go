package tasks

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestTaskTable(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	exit, run := 3, 1500.0
	tasks := []api.Task{
		{ID: "1", State: "finished", Outcome: "exited", ExitCode: &exit, SubmittedAt: now.Add(-90 * time.Second), Node: "a1", Zone: "a",
			Times: &api.Times{Run: &run}, Spec: api.Spec{Image: "x:1", Command: []string{"sh", "-c", strings.Repeat("y", 100)}}},
		{ID: "2", State: "pending", SubmittedAt: now.Add(-time.Second), Spec: api.Spec{Image: "x:1"}},
	}
	var out bytes.Buffer
	if err := taskTable(tasks, now).Print(&out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	if got := strings.Fields(lines[1]); strings.Join(got[:9], " ") != "1 finished exited 3 90s 1.5s a1 a x:1" || !strings.HasSuffix(lines[1], "...") {
		t.Errorf("got %q", lines[1])
	}
	if got := strings.Fields(lines[2]); strings.Join(got, " ") != "2 pending - - 1.0s - - - x:1 -" {
		t.Errorf("got %q", lines[2])
	}
}

func TestShownTaskSaysWhyItWaitsAndWhereItsTimeWent(t *testing.T) {
	total, queued := 12.5, 3.25
	task := &api.Task{ID: "t", State: "pending", WaitingBecause: "0 of 3 nodes\n can", QueuePosition: 7,
		Times: &api.Times{Total: &total, Queued: &queued}, Attempts: []api.Attempt{{Number: 1, Node: "a1", Outcome: "node_lost"}},
		Stdout: &api.Stream{Bytes: 5 << 20, Kept: 1 << 20, Truncated: true},
		Spec:   api.Spec{Image: "x:1", Command: []string{"sh", "-c", "a b"}, Labels: map[string]string{"b": "2", "a": "1"}}}
	var out bytes.Buffer
	if err := showTask(&out, task, nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`0 of 3 nodes\n can`, "Queue position:", "3.25", "12.50", "node_lost", "the first 1.0 MiB kept", `sh -c "a b"`, "a=1, b=2"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("lacks %q:\n%s", want, out.String())
		}
	}
}

func TestShownTaskSaysWhatTheObjectStoreHas(t *testing.T) {
	for want, task := range map[string]api.Task{
		"Result: in the object store":               {Stored: new(true)},
		"Result: only on a node so far: it is down": {Stored: new(false), NotStoredBecause: "it is down"},
		"Input files: in the object store":          {FilesStored: true},
		"truncated; the limit is 5GiB":              {Outputs: &api.Outputs{Truncated: true}, Spec: api.Spec{MaxOutputs: 5 << 30}},
	} {
		var out bytes.Buffer
		if err := showTask(&out, &task, nil, time.Now()); err != nil ||
			!strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("got %v and\n%s\nwant %q", err, &out, want)
		}
	}
}

func TestPeopleSeeNamesOfNodes(t *testing.T) {
	s := clitest.NewService(t)
	s.State = api.StateFinished
	// The list of nodes lacks this one, as it does for a key with the role run.
	s.Task.Node, s.Task.NodeName = "other-id", "other-name"
	s.Task.Attempts = []api.Attempt{
		{Number: 1, Node: "other-id", NodeName: "other-name", Reason: "node other-id is lost"},
		{Number: 2, Node: "forgotten"},
	}
	i := invoke(s)
	if status := i.Run([]string{"tasks", "show", "t1"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	if got := i.Out.String(); strings.Contains(got, "other-id") || strings.Count(got, "other-name") != 3 || !strings.Contains(got, "forgotten") {
		t.Errorf("got\n%s\nwant the node by its name, and the forgotten one by its id", got)
	}
}

func TestPeopleSeeWhoSubmittedATask(t *testing.T) {
	const id = "8c29be1cc67ddcb952afbba1146f68e3"
	for want, task := range map[string]api.Task{
		"Submitted by: ci (8c29be1c) ":             {Owner: id, KeyName: "ci"},
		"Submitted by: ci (8c29be1c) of team:web ": {Owner: "team:web", SubmittedBy: id, KeyName: "ci"},
		"Submitted by: " + id:                      {Owner: id},
	} {
		var out bytes.Buffer
		err := showTask(&out, &task, nil, time.Now())
		if err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("got %v and\n%s\nwant %q", err, &out, want)
		}
	}
}

func TestJSONIsForPrograms(t *testing.T) {
	s := clitest.NewService(t)
	s.State = api.StateFinished
	i := invoke(s)
	if status := i.Run([]string{"tasks", "show", "--json", "t1"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	var task api.Task
	if err := json.Unmarshal([]byte(i.Out.String()), &task); err != nil || task.ID != "t1" {
		t.Errorf("got %s, %v", i.Out, err)
	}
}
