package batch

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestOutputIsWholeAndInTheOrderOfTheInput(t *testing.T) {
	long := exited(1, 0, "be", "")
	long.Stdout.Bytes, long.Stdout.Kept = 6, 6
	s := newService(t, 3, exited(2, 0, "\xff\n", "two\n"), long, exited(0, 0, "a", "zero\n"))
	s.kept[taskOf(1)] = "begun\n"
	if stdout, stderr, status := s.run("", "results", id); stdout != "abegun\n\xff\n" || stderr != "zero\ntwo\n" || status != 0 {
		t.Errorf("got %q and %q with status %d", stdout, stderr, status)
	}
	if stdout, _, _ := s.run("", "results", "--unordered", id); stdout != "\xff\nbegun\na" {
		t.Errorf("--unordered: got %q", stdout)
	}
	stdout, stderr, _ := s.run("", "results", "--json", id)
	want := ""
	for i, streams := range []string{`"stdout":"a","stderr":"zero\n"`, `"stdout":"begun\n","stderr":""`, `"stdout_base64":"/wo=","stderr":"two\n"`} {
		want += fmt.Sprintf(`{"index":%d,"original_index":%[1]d,"args":["arg%[1]d"],"task":%q,"succeeded":true,"outcome":"exited","exit_code":0,%s}`+"\n", i, taskOf(i), streams)
	}
	if stdout != want || stderr != "" {
		t.Errorf("--json: got\n%s%s, want\n%s", stdout, stderr, want)
	}
}

func TestLargeOutputWaitsInTheClusterForItsTurn(t *testing.T) {
	defer func(before int64) { mostCollected = before }(mostCollected)
	mostCollected = 5
	long := exited(1, 3, "be", "")
	long.Stdout.Bytes, long.Stdout.Kept = 6, 6
	s := newService(t, 3, exited(2, 0, "c", ""), long, exited(0, 0, "a", ""))
	s.kept[taskOf(1)] = "begun\n"
	stdout, stderr, status := s.run("", "results", id)
	if mentions(t, stderr, "| begun"); stdout != "abegun\nc" || status != 1 {
		t.Errorf("got %q with status %d", stdout, status)
	}
	stdout, _, _ = s.run("", "results", "--json", id)
	mentions(t, stdout, `"exit_code":3,"stderr":"","missing":["stdout has 6 bytes, which is too much for --json`)
}

func TestMissingOutputIsReportedAndFails(t *testing.T) {
	for want, change := range map[string]func(*api.BatchResult){
		"stdout is incomplete":           func(r *api.BatchResult) { r.Stdout.Bytes, r.Stdout.Kept = 9, 9 },
		"stderr was truncated":           func(r *api.BatchResult) { r.Stderr.Bytes, r.Stderr.Truncated = 9, true },
		"stdout is damaged":              func(r *api.BatchResult) { r.Stdout.SHA256 = "00" },
		"has deleted the task's record":  func(r *api.BatchResult) { r.Forgotten, r.Stdout, r.Stderr = true, nil, nil },
		"the program left nothing at /o": func(r *api.BatchResult) { r.Outputs = &api.Outputs{Missing: []string{"/out"}} },
	} {
		r := exited(0, 0, "a", "")
		change(&r)
		s := newService(t, 2, r, exited(1, 0, "next", ""))
		stdout, stderr, status := s.run("", "results", id)
		if mentions(t, stderr, "missing for 1 item that succeeded", taskOf(0), want); status != 1 || !strings.HasSuffix(stdout, "next") {
			t.Errorf("%s: got %q with status %d", want, stdout, status)
		}
		stdout, _, _ = s.run("", "results", "--json", id)
		mentions(t, stdout, `"missing":["`, want)
	}
}

func TestTheReportIsShortAndSafeForATerminal(t *testing.T) {
	var results []api.BatchResult
	for i := 29; i > 1; i-- {
		r := exited(i, 3, "", strings.Repeat("early\n", 1000)+"one\n\x1b[2Jtwo\r\n\n"+strings.Repeat("x", 1000)+"\n")
		r.Args = []string{fmt.Sprintf("\x1b]0;arg%d\n", i)}
		results = append(results, r)
	}
	s := newService(t, 30, append(results, exited(1, 0, "", ""), api.BatchResult{Index: 0, Args: []string{"slow"}, Outcome: api.OutcomeTimedOut, Reason: "too long"})...)
	_, stderr, status := s.run("", "results", "--json", id)
	mentions(t, stderr, "29 of 30 items failed:\n"+`  \x1b]0;arg2\n: exit code 3 (task `+taskOf(2)+")\n    | one\n"+`    | \x1b[2Jtwo`+"\n    | xxx",
		"the same for 27 more", "\n  slow: timed_out: too long\n", "ecsctl batch retry --json ")
	if status != 1 || len(stderr) > 4000 || strings.ContainsAny(stderr, "\x1b\r") || strings.Contains(stderr, "early") {
		t.Errorf("status %d, and %d bytes: %q", status, len(stderr), stderr)
	}
	if stdout, _, _ := s.run("", "results", "--json", "--failed", id); strings.Count(stdout, "\n") != 29 {
		t.Errorf("--failed: got %d lines, want 29", strings.Count(stdout, "\n"))
	}
	if stdout, _, status := s.run("", "results", "--json", "--skip", "30", id); stdout != "" || status != 1 {
		t.Errorf("--skip: got %q with status %d, want the status of the whole batch", stdout, status)
	}
}

func TestOutputsGoIntoADirectoryForEachOriginalItem(t *testing.T) {
	r := exited(0, 0, "", "")
	r.OriginalIndex = 12
	s := leavingAPage(t, r)
	for _, path := range []string{"/out", "/out/page"} {
		dir := t.TempDir()
		_, stderr, status := s.run("", "retry", "--output", path+":"+dir, id)
		if got, err := os.ReadFile(filepath.Join(dir, "000012", "page")); string(got) != "hi" || status != 0 {
			t.Errorf("%s: got %q, %v, status %d: %s", path, got, err, status, stderr)
		}
	}
	_, stderr, _ := s.run("", "results", "--output", "/other:"+t.TempDir(), id)
	mentions(t, stderr, "does not keep /other")
}

func TestBatchesAreListedFoundAndCancelled(t *testing.T) {
	s := newService(t, 3, exited(0, 1, "", ""))
	for _, c := range []struct {
		command string
		status  int
		want    string
	}{
		{"ls", 0, id + " running 3 2 0 1 - busybox:1 echo \\x1b[2J " + otherID},
		{"ls -q", 0, id + " " + otherID},
		{"ls -n 1", 0, "there are more batches"},
		{"show --last", 0, "Items: 3: 0 waiting, 2 running, 0 succeeded, 1 failed, 0 cancelled"},
		{"show --json 01J8ZK5M7QA", 0, `"id": "` + id},
		{"show 01j8", 2, "beginning of several ids"},
		{"show 02", 1, "ecsctl batch ls"},
		{"show " + taskOf(1), 2, "is the task of one item"},
		{"cancel 01j8zk5m7qa", 0, "was cancelled: of 3 items, 0 succeeded and 1 failed"},
		{"ls", 0, id + " cancelled"},
	} {
		stdout, stderr, status := s.run("", strings.Fields(c.command)...)
		if mentions(t, strings.Join(strings.Fields(stdout+stderr), " "), c.want); status != c.status || strings.Contains(stdout, "\x1b") {
			t.Errorf("%s: status %d, want %d: %q", c.command, status, c.status, stdout)
		}
	}
}
