package batch

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/schedules"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// team is the real API with the keys ada and bob of one team. Each item prints its last argument. It fails if that
// has more exclamation marks than mended.
type team struct {
	*apitest.World
	mended, runs atomic.Int64
	env          []string // further variables of ecsctl
}

func newTeam(t *testing.T) *team {
	w := &team{World: apitest.BatchWorld(t, apitest.WithKeyring(access.Run), apitest.ReallySealed)}
	for _, key := range []string{"ada", "bob"} {
		if err := w.PutKey(t.Context(), access.Key{ID: key, Role: access.Run, Team: "data"}, "s"); err != nil {
			t.Fatal(err)
		}
	}
	w.Runs(func(id task.ID) task.Result {
		w.runs.Add(1)
		command := w.Snapshot().Task(id).Spec.Command
		word := command[len(command)-1]
		if int64(strings.Count(word, "!")) > w.mended.Load() {
			return apitest.Exited(1)
		}
		w.Print(id, api.Stdout, word+"\n", true)
		return apitest.Exited(0)
	})
	return w
}

// ecsctl runs a command as ada, unless it has --api-key, and checks its status.
func (w *team) ecsctl(status int, stdin, command string) (stdout, stderr string) {
	w.T.Helper()
	env := append([]string{"ECS_ENDPOINT=" + w.URL, "ECS_KEY=ada"}, w.env...)
	i := clitest.Commands(Command, tasks.Command, schedules.Command)(nil, env...)
	i.Stdin = strings.NewReader(stdin)
	if got := i.Run(strings.Fields(command)); got != status {
		w.T.Errorf("%s: got status %d, want %d: %s", command, got, status, i.Err)
	}
	return i.Out.String(), i.Err.String()
}

// prints checks that a command succeeds with this stdout.
func (w *team) prints(want, stdin, command string) (stderr string) {
	w.T.Helper()
	got, stderr := w.ecsctl(0, stdin, command)
	if got != want {
		w.T.Errorf("%s: got %q, want %q", command, got, want)
	}
	return stderr
}

func TestAnEmptyInputIsTheLastRun(t *testing.T) {
	w := newTeam(t)
	w.prints("monday\n", "sku,url\n1,monday\n", "batch run --table - i {url}")
	w.prints("", "sku,url\n", "batch run --key tuesday --table - i {url}")
	w.prints("", "", "batch results --last")
	w.prints("", "", "batch retry --last")
	w.prints("late\n", "sku,url\n1,late\n", "batch run --key tuesday --table - i {url}")
}

func TestLastIsNeverAColleagues(t *testing.T) {
	w := newTeam(t)
	w.ecsctl(1, "mine!", "batch run i")
	w.ecsctl(1, "theirs!", "batch run --api-key bob i")
	w.mended.Store(1)
	w.prints("mine!\n", "", "batch retry --last")
	w.ecsctl(0, "theirs", "batch run --api-key bob i")
	mentions(t, w.prints("mine!\n", "", "batch results --last"), "--last is batch 0")
	w.prints("mine!\n", "", "tasks logs --last")
}

func TestResultsKnowTheirLinesAfterAnEmptyRow(t *testing.T) {
	stdout, _ := newTeam(t).ecsctl(0, "sku,url\n1,a\n,\n3,c\n", "batch run --json --table - i {url}")
	mentions(t, stdout, `{"url":"a"},"line":2`, `{"url":"c"},"line":4`)
}

func TestNothingToRetryIsASuccess(t *testing.T) {
	w := newTeam(t)
	w.ecsctl(0, "a", "batch run i")
	mentions(t, w.prints("", "", "batch retry --last"), "nothing to retry")

	w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"rate":0.001,`+apitest.BatchOf(3)[1:], "Authorization", apitest.Basic("ada", "s")))
	_, stderr := w.ecsctl(1, "", "batch retry --last")
	mentions(t, stderr, "has not finished")
}

func TestARetryOfAnEarlierBatchLeavesOutWhatHasBeenFixed(t *testing.T) {
	w := newTeam(t)
	stdout, _ := w.ecsctl(0, "a\nb!\nc!!", "batch run --detach --name prices i")
	first := strings.TrimSpace(stdout)
	w.ecsctl(1, "", "batch results "+first)
	w.mended.Store(1)
	w.ecsctl(1, "", "batch retry --memory 64m "+first)
	w.mended.Store(2)
	w.prints("c!!\n", "", "batch retry "+first)
	for _, ref := range []string{first, "prices"} {
		mentions(t, w.prints("", "", "batch retry "+ref), "nothing to retry")
	}
	w.prints("a\nb!\nc!!\n", "", "batch results prices")
	if got := w.runs.Load(); got != 3+2+1 {
		t.Errorf("got %d runs, want 6", got)
	}
}

func TestANameStandsForItsNewestRunWithItsRetries(t *testing.T) {
	w := newTeam(t)
	w.ecsctl(0, "monday", "batch run --name Prices i")
	w.ecsctl(1, "a\nb!\nc!!", "batch run --name Prices i")
	w.ecsctl(0, "another", "batch run i")
	w.mended.Store(1)
	w.ecsctl(1, "", "batch retry --key first Prices")
	w.mended.Store(2)
	w.prints("c!!\n", "", "batch retry --key second Prices")
	before := w.runs.Load()
	w.ecsctl(1, "", "batch retry --key first Prices")
	w.prints("c!!\n", "", "batch retry --key second Prices")
	if w.prints("", "", "batch retry Prices"); w.runs.Load() != before {
		t.Error("a repeated retry has run items again")
	}
	mentions(t, w.prints("a\nb!\nc!!\n", "", "batch results --api-key bob Prices"), "Prices is batch 0", "by the key ada")
	for _, c := range []struct {
		command, text string
		times         int
	}{{"show", "Retried in", 2}, {"ls", "Prices\n", 4}, {"ls -q", "\n", 4}, {"rm", "\n", 3}} {
		if stdout, _ := w.ecsctl(0, "", "batch "+c.command+" Prices"); strings.Count(stdout, c.text) != c.times {
			t.Errorf("%s: got %s", c.command, stdout)
		}
	}
	_, stderr := w.ecsctl(1, "", "batch results Prices")
	mentions(t, stderr, "has expired or was deleted")
}

func TestCancellingANameEndsItsRetry(t *testing.T) {
	w := newTeam(t)
	w.ecsctl(1, "a!\nb!\nc!", "batch run --name prices i")
	w.ecsctl(0, "", "batch retry --detach --rate 1/h prices")
	apitest.Eventually(t, "the first item of the retry", func() bool { return w.runs.Load() == 4 })
	if stdout, _ := w.ecsctl(1, "", "batch rm prices"); stdout != "" {
		t.Errorf("a part of an unfinished run was deleted: %s", stdout)
	}
	stdout, _ := w.ecsctl(0, "", "batch cancel --json prices")
	if b := new(api.Batch); json.Unmarshal([]byte(stdout), b) != nil || !b.Cancelled || b.RetryOf == "" {
		t.Errorf("got %s", stdout)
	}
}

func TestAScheduledRunIsNotLastAndMayBeOutdated(t *testing.T) {
	s := newService(t, 1, exited(0, 1, "old", ""))
	s.amend = func(b *api.Batch) { b.Name, b.Scheduled, b.OutdatedBecause = "prices", true, "a run was skipped" }
	for _, command := range []string{"results", "retry"} {
		stdout, stderr, status := s.run("", command, "prices")
		if mentions(t, stderr, "a run was skipped", id+")"); status != 1 || stdout != "" {
			t.Errorf("%s: got status %d and %q", command, status, stdout)
		}
	}
	stdout, _, _ := s.run("", "show", "--last")
	mentions(t, stdout, otherID)
}

func TestARetryIsNotDeletedWhileItKeepsItemsFromRunningTwice(t *testing.T) {
	w := newTeam(t)
	for _, withIDs := range []bool{false, true} {
		w.mended.Store(0)
		w.ecsctl(1, "a\nb!\nc!!", "batch run --name mail --at-most-once i")
		w.mended.Store(1)
		w.ecsctl(1, "", "batch retry mail")
		w.mended.Store(2)
		w.ecsctl(0, "", "batch retry mail")
		stdout, _ := w.ecsctl(0, "", "batch ls -q")
		ids := strings.Fields(stdout) // the newest is first
		for _, some := range [][]string{ids[:1], ids[:2]} {
			stdout, stderr := w.ecsctl(1, "", "batch rm "+strings.Join(some, " "))
			mentions(t, stdout+stderr, "a second time", "ecsctl batch rm ")
			if stdout != "" {
				t.Fatalf("these were deleted: %s", stdout)
			}
		}
		all := "mail"
		if withIDs {
			all = strings.Join(ids, " ")
		}
		w.prints(stdout, "", "batch rm "+all)
	}
}
