package batch

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestRunSendsTheFlagsOnceAndALineForEachItem(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "empty"), 0o755); err != nil {
		t.Fatal(err)
	}
	s := newService(t, 2, exited(0, 0, "", ""), exited(1, 0, "", ""))
	args := []string{"--input", clitest.FileWith(t, "a\r\n\r\nb c"), "--parallel", "7", "--key", "k1", "--network", "egress", "--file", dir + ":/d", "busybox", "get", "{}", "-v"}
	if stdout, stderr, status := s.run("", append([]string{"run", "-d"}, args...)...); stdout != id+"\n" || status != 0 {
		t.Fatalf("got %q, %q, status %d, want the id", stdout, stderr, status)
	}
	head, task := s.head, s.head.Task
	if want := []api.BatchItem{{Args: []string{"a", "-v"}, Name: "a", Line: 1}, {Args: []string{"b c", "-v"}, Name: "b c", Line: 3}}; !reflect.DeepEqual(s.submitted, want) {
		t.Errorf("items: got %v, want %v", s.submitted, want)
	}
	if head.Parallel != 7 || task.Network != "egress" || !slices.Equal(task.Command, []string{"get"}) || task.FilesDigest == "" || task.AwaitFiles {
		t.Errorf("request: %+v", head)
	}
	compressed, _ := base64.StdEncoding.DecodeString(task.FilesTar.Data)
	tar, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	plain, _ := io.ReadAll(tar)
	mentions(t, strings.Join(clitest.Entries(t, plain), "\n"), "d/empty/ 5")

	// The cluster continues a batch only if the request is the same.
	if _, stderr, status := s.run("", append([]string{"run", "--json"}, args...)...); status != 0 || !reflect.DeepEqual(s.head, head) || !slices.Equal(s.keys, []string{"k1", "k1"}) {
		t.Errorf("without --detach: status %d, %s, keys %q, request %+v, want %+v", status, stderr, s.keys, s.head, head)
	}
}

func TestRunRefusesWhatCannotWork(t *testing.T) {
	large := filepath.Join(t.TempDir(), "large")
	noise := make([]byte, api.MaxBatchFiles+1)
	rand.Read(noise)
	if err := os.WriteFile(large, noise, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		flags  string
		status int
		want   string
	}{
		{"-i", 2, "-i is not possible in a batch"},
		{"-t", 2, "-t is not possible in a batch"},
		{"--name 007", 2, "cannot be a name"},
		{"--name=", 2, "cannot be a name"},
		{"-v a:b", 2, "send files with --file"},
		{"--parallel 0", 2, "from 1 to 10000"},
		{"--output /out:-", 2, "name a directory"},
		{"-d --output /out:x", 2, "ecsctl batch results --output"},
		{"-d --json", 2, "prints only the batch's id"},
		{"--output /out:" + large, 1, "a directory that you may write to"},
		{"--input=", 2, "--input is empty"},
		{"--input nowhere", 1, "--input: open nowhere"},
		{"--file " + large + ":/large", 1, "more than the 32.0 MiB that a batch can have"},
	} {
		s := newService(t, 0)
		_, stderr, status := s.run("a\n", slices.Concat([]string{"run"}, strings.Fields(c.flags), []string{"busybox:1"})...)
		if mentions(t, stderr, c.want); status != c.status || len(s.keys) > 0 {
			t.Errorf("%s: status %d after %d submissions, want %d", c.flags, status, len(s.keys), c.status)
		}
	}

	// With an object store, those files are sent after the request, and only once.
	s := newService(t, 1, exited(0, 0, "out", ""))
	s.hasStore, s.refusesFiles = true, true
	_, stderr, status := s.run("a\n", "run", "--file", large+":/large", "busybox:1")
	if mentions(t, stderr, "its files can't be sent"); status != 1 || s.cancellations() != 1 {
		t.Errorf("refused files: status %d after %d cancellations, want 1 and 1", status, s.cancellations())
	}
	s.refusesFiles = false
	stdout, stderr, status := s.run("a\n", "run", "--file", large+":/large", "busybox:1")
	if task := s.head.Task; status != 0 || stdout != "out" || len(s.sent) != 1 || s.sent[0] < int64(len(noise)) || !task.AwaitFiles || task.FilesTar != nil || task.FilesDigest == "" {
		t.Errorf("got status %d, %q, %q after tars of %v bytes", status, stdout, stderr, s.sent)
	}
}

func TestEmptyInputRunsNothingInAnOlderCluster(t *testing.T) {
	s := newService(t, 0)
	s.refusal = &api.Problem{Status: 400, Code: api.CodeBadRequest, Errors: []api.Fault{{Pointer: "/allow_empty", Detail: "is not a known member of this request"}}}
	if _, _, status := s.run("\n", "run", "--name", "prices", "busybox:1"); status != 1 {
		t.Errorf("got status %d for a named run that the cluster has not recorded", status)
	}
	_, stderr, status := s.run("\n", "run", "busybox:1")
	_, _, detached := s.run("\n", "run", "--detach", "busybox:1")
	if mentions(t, stderr, "no items"); status != 0 || detached != 1 || len(s.keys) > 0 {
		t.Errorf("status %d, with --detach %d, after %d submissions", status, detached, len(s.keys))
	}
}

func TestRefusalsNameFlagsAndLines(t *testing.T) {
	for pointer, want := range map[string]string{"/task/resources/memory": "--memory: wrong", "/items/1/args/0": "line 3 of the input: wrong"} {
		s := newService(t, 0)
		s.refusal = &api.Problem{Status: http.StatusBadRequest, Code: api.CodeInvalidTask, Errors: []api.Fault{{Pointer: pointer, Detail: "wrong"}}}
		_, stderr, _ := s.run("a\n\nb\n", "run", "busybox:1")
		mentions(t, stderr, want)
	}
}

func TestAForgottenInputIsNoSuccess(t *testing.T) {
	s := newService(t, 0)
	_, stderr, status := s.run("", "run", "busybox:1", "crawl", "--input", "urls.txt")
	if mentions(t, stderr, "before the image"); status != 2 {
		t.Errorf("--input after the image: status %d", status)
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	i := s.invocation("")
	i.Stdin = null
	if status := i.Run([]string{"batch", "run", "busybox:1"}); status != 2 {
		t.Errorf("without stdin: status %d: %s", status, i.Err.String())
	}
}

func TestTheNamedCommandsGoToTheSameCluster(t *testing.T) {
	s := newService(t, 1, exited(0, 1, "", ""))
	_, stderr, _ := s.run("a\n", "run", "--endpoint", s.url, "busybox:1")
	mentions(t, stderr, "ecsctl batch retry --endpoint "+s.url+" "+id)
}

func TestWhiteSpaceAroundALineStaysAndGetsAWarning(t *testing.T) {
	s := newService(t, 2)
	_, stderr, _ := s.run("a b\nc \n", "run", "-d", "busybox:1")
	if mentions(t, stderr, "warning: line 2 begins or ends with white space"); s.submitted[1].Args[0] != "c " {
		t.Errorf("got %q", s.submitted[1].Args)
	}
}

// started runs a batch of two items, of which the second does not end by itself, until the first is printed.
func started(t *testing.T, s *service, args ...string) (i *clitest.Invocation, status <-chan int) {
	i, done := s.invocation("a\nb\n"), make(chan int, 1)
	go func() { done <- i.Run(append([]string{"batch"}, args...)) }()
	clitest.WaitFor(t, "the first item is printed", func() bool { return i.Out.String() == "first\n" })
	return i, done
}

func TestCtrlCCancelsTheBatchAndWaitsForItsEnd(t *testing.T) {
	for _, args := range [][]string{{"run", "busybox:1"}, {"retry", id}} {
		s := newService(t, 2, exited(0, 0, "first\n", ""))
		i, done := started(t, s, args...)
		i.Signals <- os.Interrupt
		if status := <-done; status != 130 || s.cancellations() != 1 {
			t.Errorf("%s: status %d after %d cancellations", args[0], status, s.cancellations())
		}
		mentions(t, i.Err.String(), "cancelling the batch", "has ended 1 of 2 items", "ecsctl batch retry "+id)
	}
}

func TestASecondCtrlCDoesNotWait(t *testing.T) {
	s := newService(t, 2, exited(0, 0, "first\n", ""))
	s.stubborn = true
	i, done := started(t, s, "run", "busybox:1")
	clitest.WaitFor(t, "the command ends", func() bool {
		select {
		case i.Signals <- os.Interrupt: // those that follow the first too closely count as the same one
		default:
		}
		return len(done) > 0
	})
	mentions(t, i.Err.String(), "ecsctl batch results --skip 1 "+id)
}

func TestCtrlCInResultsLeavesTheBatchRunning(t *testing.T) {
	s := newService(t, 2, exited(0, 0, "first\n", ""))
	i, done := started(t, s, "results", id)
	i.Signals <- os.Interrupt
	if status := <-done; status != 130 || s.cancellations() != 0 {
		t.Errorf("status %d after %d cancellations", status, s.cancellations())
	}
	mentions(t, i.Err.String(), "continues without this command", "ecsctl batch results --skip 1 "+id)
}

// fullAfter is a disk that has room for some writes.
type fullAfter int

func (n *fullAfter) Write(p []byte) (int, error) {
	if *n--; *n < 0 {
		return 0, syscall.ENOSPC
	}
	return len(p), nil
}

func TestAFailedStdoutCancelsUnlessThereIsAKey(t *testing.T) {
	for flag, cancellations := range map[string]int{"--key=": 1, "--key=k": 0} {
		s := newService(t, 3, exited(0, 0, "a", ""), exited(1, 0, "b", ""))
		i := s.invocation("a\nb\nc\n")
		i.Stdout = new(fullAfter(1))
		if status := i.Run([]string{"batch", "run", "--json", flag, "busybox:1"}); status != 1 || s.cancellations() != cancellations {
			t.Errorf("%s: status %d after %d cancellations", flag, status, s.cancellations())
		}
		mentions(t, i.Err.String(), "write to stdout", []string{"continues without", "was cancelled"}[cancellations], "ecsctl batch results --json --skip 1 "+id)
	}
}

func TestAfterALostClusterTheNamedCommandPrintsExactlyTheRest(t *testing.T) {
	for flag, want := range map[string]string{"--unordered=false": "0123", "--unordered": "0231"} {
		var results []api.BatchResult
		for _, index := range []int{0, 2, 3, 1} {
			results = append(results, exited(index, 0, fmt.Sprint(index), ""))
		}
		s := newService(t, 4, results...)
		s.failAfter = 2
		first, stderr, status := s.run("a\nb\nc\nd\n", "run", flag, "busybox:1")
		_, command, found := strings.Cut(stderr, "remaining results: ecsctl batch ")
		if status != 1 || !found || s.cancellations() != 0 {
			t.Fatalf("status %d after %d cancellations: %s", status, s.cancellations(), stderr)
		}
		command, _, _ = strings.Cut(command, "\n")
		rest, stderr, status := newService(t, 4, results...).run("", strings.Fields(command)...)
		if first+rest != want || status != 0 {
			t.Errorf("%s: %q and then %q with status %d, want %q in all: %s", flag, first, rest, status, want, stderr)
		}
	}
}

// After the first command, --last is the batch that this command has made.
func TestARepeatedRetryOfTheLastBatchRetriesTheSameOne(t *testing.T) {
	last := api.Batch{ID: id, RetryOf: otherID, IdempotencyKey: "again", State: api.BatchFinished}
	retried := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = last
		if r.Method == http.MethodPost {
			retried <- r.URL.Path
		} else if r.URL.Path == "/v2/batches" {
			answer = api.BatchList{Batches: []api.Batch{last}}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer server.Close()
	for key, want := range map[string]string{"again": otherID, "new": id} {
		if _, stderr, status := (&service{url: server.URL}).run("", "retry", "-d", "--last", "--key", key); status != 0 {
			t.Fatalf("--key %s: got status %d: %s", key, status, stderr)
		}
		if got := <-retried; got != "/v2/batches/"+want+"/retry" {
			t.Errorf("--key %s: got %s, want a retry of %s", key, got, want)
		}
	}
}
