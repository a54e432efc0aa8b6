package tasks

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestTasksAreFoundByTheBeginningOfTheirID(t *testing.T) {
	ids := []string{"01j8zk5m7q0000000000000003", "01j8zk5m7q0000000000000002", "01j8zk4aaa0000000000000001"}
	s := clitest.NewService(t)
	s.List = ids
	client, err := api.New([]string{s.URL}, "k", "s")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if got, err := Find(t.Context(), nil, client, "01J8ZK4"); err != nil || got != ids[2] {
		t.Errorf("got %s, %v, want %s", got, err, ids[2])
	}
	if _, err := Find(t.Context(), nil, client, "01j8zk5"); err == nil || !strings.Contains(err.Error(), "several") {
		t.Errorf("with two tasks: got %v", err)
	}
	if got, err := Find(t.Context(), nil, client, "zzz"); err != nil || got != "zzz" {
		t.Errorf("without one: got %s, %v", got, err)
	}
}

func TestTimesAreMomentsOrDurationsBeforeNow(t *testing.T) {
	if got, err := parseTime("--since", "2026-03-01T04:00:00+01:00"); err != nil || got.UTC().Hour() != 3 {
		t.Errorf("a moment: got %v, %v", got, err)
	}
	if got, err := parseTime("--since", "8h"); err != nil || time.Since(got).Round(time.Hour) != 8*time.Hour {
		t.Errorf("a duration: got %v, %v", got, err)
	}
	if got, err := parseTime("--since", "2d"); err != nil || time.Since(got).Round(time.Hour) != 48*time.Hour {
		t.Errorf("days: got %v, %v", got, err)
	}
	for _, text := range []string{"yesterday", "-8h"} {
		if _, err := parseTime("--since", text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestImageWithoutTagIsLatest(t *testing.T) {
	for image, want := range map[string]string{
		"busybox": "busybox:latest", "busybox:1": "busybox:1", "localhost:5000/x": "localhost:5000/x:latest",
		"x@sha256:ab": "x@sha256:ab", "a/b/c": "a/b/c:latest",
	} {
		if got := WithTag(image); got != want {
			t.Errorf("%s: got %s, want %s", image, got, want)
		}
	}
}

// busyService has many tasks. Like a real control node it examines only some of them for each
// page, so a page may be empty and still have a next one.
type busyService struct {
	mu    sync.Mutex
	tasks []api.Task // oldest first
}

const examinedAtOnce = 7

func busyID(n int) string { return fmt.Sprintf("01j8zk5m7q%015dz", n) }

// newBusyService has 250 tasks. The first three have names and the label job=a; of them the
// first runs, and the others have exited with 3 and 0. All later ones run, with job=b.
func newBusyService(t *testing.T) (*busyService, func(args ...string) (stdout, stderr string, status int)) {
	b := new(busyService)
	for n := range 250 {
		b.tasks = append(b.tasks, api.Task{ID: busyID(n), State: api.StateRunning,
			Spec: api.Spec{Image: "busybox:1", Command: []string{"sleep", "9"}, Labels: map[string]string{"job": "b"}}})
	}
	for n, name := range []string{"a", "nightly-import-of-invoices", "team/x"} {
		b.tasks[n].Spec.Labels = map[string]string{"job": "a", api.NameLabel: name}
	}
	b.end(1, 3)
	b.end(2, 0)
	b.tasks[2].Spec.Image, b.tasks[2].Spec.Command = "alpine:latest", []string{"\x1b[2J\x7f"}
	server := httptest.NewServer(b)
	t.Cleanup(server.Close)
	return b, func(args ...string) (string, string, int) {
		i := invoke(nil, "ECS_ENDPOINT="+server.URL)
		status := i.Run(args)
		return i.Out.String(), i.Err.String(), status
	}
}

func (b *busyService) end(n, code int) {
	b.tasks[n].State, b.tasks[n].Outcome, b.tasks[n].ExitCode = api.StateFinished, api.OutcomeExited, &code
}

func (b *busyService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.URL.Path == "/v2/tasks" {
		json.NewEncoder(w).Encode(b.page(r))
		return
	}
	id, verb, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v2/tasks/"), "/")
	n := slices.IndexFunc(b.tasks, func(t api.Task) bool { return t.ID == id })
	switch {
	case n < 0:
		clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
		return
	case b.tasks[n].Finished():
	case verb == "cancel":
		b.tasks[n].State, b.tasks[n].Outcome = api.StateFinished, api.OutcomeCancelled
	case r.URL.Query().Has("wait"):
		b.end(n, 7)
	}
	json.NewEncoder(w).Encode(b.tasks[n])
}

func (b *busyService) page(r *http.Request) (page api.TaskList) {
	q := r.URL.Query()
	limit, _ := strconv.Atoi(q.Get("limit"))
	before, err := strconv.Atoi(q.Get("cursor"))
	if err != nil {
		before = len(b.tasks)
	}
	for n := before - 1; n >= 0; n-- {
		if len(page.Tasks) == limit || before-n > examinedAtOnce {
			page.Next = strconv.Itoa(n + 1)
			break
		}
		t := b.tasks[n]
		lacks := func(label string) bool {
			name, value, exact := strings.Cut(label, "=")
			has, there := t.Spec.Labels[name]
			return !there || exact && has != value
		}
		if !slices.ContainsFunc(q["label"], lacks) && (!q.Has("state") || slices.Contains(q["state"], t.State)) {
			page.Tasks = append(page.Tasks, t)
		}
	}
	return page
}

func idLines(numbers ...int) (text string) {
	for _, n := range numbers {
		text += busyID(n) + "\n"
	}
	return text
}

func TestTasksAreFoundOnLaterPages(t *testing.T) {
	_, ecsctl := newBusyService(t)
	for ref, n := range map[string]int{"a": 0, "nightly-import-of-invoices": 1, "team/x": 2, busyID(4)[:25]: 4, strings.ToUpper(busyID(5)): 5} {
		if out, said, status := ecsctl("inspect", ref); status != 0 || !strings.Contains(out, busyID(n)) {
			t.Errorf("%s: got status %d, %.80q, %q, want task %d", ref, status, out, said, n)
		}
	}
	if out, _, _ := ecsctl("kill", "a"); out != busyID(0)+" cancelled\n" {
		t.Errorf("kill: got %q", out)
	}
	if _, said, status := ecsctl("inspect", busyID(4)[:24]); status != cli.ExitUsage || !strings.Contains(said, "several") {
		t.Errorf("the beginning of ten ids: got status %d, %q", status, said)
	}
	for typed, want := range map[string]string{"nigh": "nightly-import-of-invoices\t", busyID(3)[:25]: busyID(3) + "\t"} {
		if out, _, _ := ecsctl("__complete", "logs", typed); !strings.HasPrefix(out, want) {
			t.Errorf("Tab after %s: got %q, want %q", typed, out, want)
		}
	}
}

func TestListsForScripts(t *testing.T) {
	_, ecsctl := newBusyService(t)
	for _, c := range []struct {
		args []string
		want string
	}{
		{strings.Fields("ps -q --filter label=job=a"), idLines(0)},
		{strings.Fields("ps -aq -l job=a"), idLines(2, 1, 0)},
		{strings.Fields("ps -aq -f label=name -f label=job=b"), ""},
		{strings.Fields("ps -aq -f name=import -f name=^a$"), idLines(1, 0)},
		{strings.Fields("ps -q -f status=exited"), idLines(2, 1)},
		{strings.Fields("ps -q -f status=finished -f status=running -f name=."), idLines(2, 1, 0)},
		{strings.Fields("ps -q -f exited=3"), idLines(1)},
		{strings.Fields("ps -q --failed"), idLines(1)},
		{strings.Fields("ps -aq -f ancestor=alpine"), idLines(2)},
		{strings.Fields("ps -q -f id=" + busyID(9)), idLines(9)},
		{strings.Fields("ps -q -n 2"), idLines(249, 248)},
		{strings.Fields("tasks ls -q -l job=a"), idLines(2, 1, 0)},
		{strings.Fields("tasks ls -q -f name=. -n 2"), idLines(2, 1)},
		{[]string{"ps", "-al", "job=a", "--format", `{{.Names}}\t{{.Status}}|{{.ExitCode}}|{{.Label "job"}}|{{.Command}}`},
			"team/x\texited (0)|0|a|\\x1b[2J\\x7f\nnightly-import-of-invoices\texited (3)|3|a|sleep 9\na\trunning||a|sleep 9\n"},
		{[]string{"ps", "-l", "job=a", "--format", `table {{.State}}\t{{.Label "job"}}\t{{.Labels}}`}, "STATE    JOB  LABELS\nrunning  a    job=a,name=a\n"},
		{[]string{"inspect", "-f", `{{.State}} {{.Spec.Image}} {{json .Labels}}{{printf "\t"}}`, "a"}, `running busybox:1 {"job":"a","name":"a"}` + "\t\n"},
		{[]string{"inspect", "-f", "{{.State.Status}} {{.State.ExitCode}} {{.Config.Labels.job}}", busyID(1)}, "exited 3 a\n"},
		{[]string{"inspect", "--format", "{{.exit_code}},{{.spec.image}}", busyID(1), "a"}, "3,busybox:1\n,busybox:1\n"},
		{[]string{"inspect", "-f", "{{.spec.labels.name}},{{.Labels.name}},{{.Config.Labels.name}},{{.Spec.Labels.name}},{{.Labels}}", "a", busyID(9)}, "a,a,a,a,job=a,name=a\n,,,,job=b\n"},
		{[]string{"inspect", "-f", "{{.state}},{{.stdout.bytes}},{{.Stdout.Bytes}},{{.spec.workdir}},{{if .stdout}}{{.stdout.kept}}{{else}}none{{end}}{{range .spec.env}}x{{end}}", "a"}, "running,,,,none\n"},
		{[]string{"inspect", "-f", "{{json .State}}", busyID(1)}, `{"Status":"exited","Running":false,"Paused":false,"Restarting":false,"OOMKilled":false,"Dead":false,` +
			`"ExitCode":3,"Error":"","StartedAt":"0001-01-01T00:00:00Z","FinishedAt":"0001-01-01T00:00:00Z"}` + "\n"},
		{[]string{"ps", "-l", "job=a", "--format", `{{json .State}} {{eq .State "running"}} {{eq .spec.labels.none ""}}`}, "\"running\" true true\n"},
	} {
		if out, said, status := ecsctl(c.args...); status != 0 || out != c.want || said != "" {
			t.Errorf("%q: got status %d, %q, %q, want %q", c.args, status, out, said, c.want)
		}
	}
	for args, want := range map[string]int{"ps": 249, "ps -q": 248, "ps -aq": 250, "ps -a": 101, "tasks ls -q": 250, "tasks ls": 21, "ps -a --format json": 250} {
		if out, _, status := ecsctl(strings.Fields(args)...); status != 0 || strings.Count(out, "\n") != want {
			t.Errorf("%s: got status %d and %d lines, want %d", args, status, strings.Count(out, "\n"), want)
		}
	}
	var task api.Task
	out, _, _ := ecsctl("ps", "-af", "name=team", "--format", "json")
	if err := json.Unmarshal([]byte(out), &task); err != nil || task.Spec.Command[0] != "\x1b[2J\x7f" || strings.ContainsAny(out, "\x1b\x7f") {
		t.Errorf("got %q, %v, want the task as JSON without control characters", out, err)
	}
	var list api.TaskList
	out, _, _ = ecsctl("tasks", "ls", "--json", "-f", "name=.", "-n", "2")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Tasks) != 2 || list.Next != "1" {
		t.Errorf("got %d tasks and the cursor %q, %v, want 2 and the cursor after them", len(list.Tasks), list.Next, err)
	}
}

func TestWrongListsAreRefusedWithTheRemedy(t *testing.T) {
	_, ecsctl := newBusyService(t)
	for args, want := range map[string]string{
		"ps -f health=ok": filterKeys, "ps -f name": "KEY=value", "ps -f label=": "KEY=value", "ps -f status=up": "pending, assigned",
		"ps -f name=(": "missing closing", "ps -f exited=x": "exit code", "ps --format yaml": "want json", "ps --format {{.ID": "unclosed action",
		"ps --format {{.Nope}}": "Nope", "ps -q --format json": "together", "tasks ls -q --json": "--json", "ps -n 0": "at least 1",
		"ps --format {{.id}}{{.stdout.byts}}": `"byts"`, "ps --format {{.Stdout.Byts}}": "Byts", "ps --format {{.State.Exit}}": "field Exit", "ps --format {{.spec.imag}}": `"imag"`,
		"stop -l job=a a": "only one", "wait -l job --last": "only one", "stop --label=": "NAME=value", "kill": "is required",
	} {
		if out, said, status := ecsctl(strings.Fields(args)...); status != cli.ExitUsage || out != "" || !strings.Contains(said, want) {
			t.Errorf("%s: got status %d, %q, %q, want %d and %q", args, status, out, said, cli.ExitUsage, want)
		}
	}
}

func TestGroupsAreWaitedForAndStoppedByLabel(t *testing.T) {
	_, ecsctl := newBusyService(t)
	if out, said, status := ecsctl("stop", "-l", "job=b"); status != 0 || strings.Count(out, " cancelled\n") != 247 {
		t.Errorf("stop: got status %d, %d lines, %q, want 247 tasks", status, strings.Count(out, "\n"), said)
	}
	if out, said, status := ecsctl("wait", "-l", "job=a"); status != 0 || out != "7\n3\n0\n" {
		t.Errorf("wait: got status %d, %q, %q, want the codes in the order of submission", status, out, said)
	}
	if out, said, status := ecsctl("kill", "-l", "job"); status != 0 || out != "" || !strings.Contains(said, "no unfinished task") {
		t.Errorf("kill with nothing left: got status %d, %q, %q", status, out, said)
	}
	if _, said, status := ecsctl("wait", "-l", "job=typo"); status != cli.ExitFailed || !strings.Contains(said, "no task has") {
		t.Errorf("wait for no task: got status %d, %q", status, said)
	}
}

func FuzzFormatAndFilter(f *testing.F) {
	f.Add(`table {{.ID}}\t{{.Label "a"}}`)
	f.Add("name=^a")
	f.Fuzz(func(t *testing.T, text string) {
		task := clitest.FinishedTask(api.OutcomeExited, 0)
		if filter, err := parseFilters([]string{text}); err == nil {
			filter.matches(&task)
		}
		format, err := parseFormat(text, true)
		if err != nil || strings.Contains(text, "range") { // it can loop for as long as the user likes
			return
		}
		var out strings.Builder
		if format.print(&out, []api.Task{task}) == nil && strings.Contains(out.String(), "\x1b") {
			t.Errorf("%q: got %q", text, &out)
		}
	})
}

func TestItemsOfBatchesAreFoundAndHideNoOtherTask(t *testing.T) {
	b, ecsctl := newBusyService(t)
	const batch = "01j8zk4aaa0000000aa" // older than all other tasks, although its items are the newest
	for n := range 21 {
		b.tasks = append(b.tasks, api.Task{ID: fmt.Sprintf("%s-%06d", batch, n), Batch: batch})
	}
	for ref, want := range map[string]string{
		batch + "-000003": "Batch: " + batch, batch + "-00002": "Task: " + batch + "-000020", busyID(5)[:25]: "Task: " + busyID(5),
		batch + "-0": "several ids", batch: "use `ecsctl batch show " + batch, batch[:12]: "is a batch",
	} {
		if stdout, stderr, _ := ecsctl("tasks", "show", ref); !strings.Contains(strings.Join(strings.Fields(stdout+stderr), " "), want) {
			t.Errorf("%s: got %s%s, want %q", ref, stdout, stderr, want)
		}
	}
}
