//go:build engine || full

package integration

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestOutputIsByteExact(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	var even, odd bytes.Buffer
	for i := range 100_000 {
		w := &even
		if i%2 == 1 {
			w = &odd
		}
		fmt.Fprintf(w, "line %d\n", i)
	}
	for i, tc := range []struct {
		name           string
		cmd            []string
		stdout, stderr []byte
	}{
		{"empty", []string{"exit", "0"}, nil, nil},
		{"no trailing newline", []string{"print", "no newline"}, []byte("no newline"), nil},
		{"both streams", []string{"print", "out", ";", "eprint", "err"}, []byte("out"), []byte("err")},
		{"every byte value", []string{"bytes"}, every, nil},
		{"100,000 alternating lines", []string{"lines", "100000"}, even.Bytes(), odd.Bytes()},
	} {
		t.Run("v1 "+tc.name, func(t *testing.T) {
			needsNetwork(t)
			v1 := c.v1(t, i, harness.Prog, append([]string{"prog"}, tc.cmd...)...) // through each control node in turn
			equalBytes(t, "stdout", v1.Stdout, tc.stdout)
			equalBytes(t, "stderr", v1.Stderr, tc.stderr)
		})
		v2 := c.Run(t, 1, api.TaskRequest{Image: harness.Prog, Command: append([]string{"prog"}, tc.cmd...)})
		equalBytes(t, tc.name+" v2 stdout", harness.Content(t, v2.Stdout), tc.stdout)
		equalBytes(t, tc.name+" v2 stderr", harness.Content(t, v2.Stderr), tc.stderr)
		sum := sha256.Sum256(tc.stdout)
		if v2.Stdout.SHA256 != hex.EncodeToString(sum[:]) || v2.Stdout.Truncated {
			t.Errorf("%s: got hash %s truncated %v", tc.name, v2.Stdout.SHA256, v2.Stdout.Truncated)
		}
	}
}

func equalBytes(t *testing.T, what string, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Errorf("%s: got %d bytes %.60q, want %d bytes %.60q", what, len(got), got, len(want), want)
	}
}

// TestOutputBeyondTheCapIsCountedNotKept prints 50 MiB with a limit of 1 MiB. The
// program is neither blocked nor killed and exits with its own code.
func TestOutputBeyondTheCapIsCountedNotKept(t *testing.T) {
	c := sharedCluster(t)
	before := agentMemory(t, c)
	got := c.Run(t, 0, api.TaskRequest{Image: harness.Prog, Command: []string{"prog", "spew", "52428800", ";", "exit", "9"}, MaxOutput: 1 << 20})
	if got.Outcome != api.OutcomeExited || got.ExitCode == nil || *got.ExitCode != 9 {
		t.Fatalf("got %s %v %s, want exited 9", got.Outcome, got.ExitCode, got.Reason)
	}
	if !got.Stdout.Truncated || got.Stdout.Bytes != 50<<20 || got.Stdout.Kept != 1<<20 {
		t.Errorf("got truncated %v, %d bytes, %d kept; want true, %d, %d", got.Stdout.Truncated, got.Stdout.Bytes, got.Stdout.Kept, 50<<20, 1<<20)
	}
	if data := harness.Content(t, got.Stdout); len(data) != 1<<20 {
		t.Errorf("got %d bytes inline, want the kept 1 MiB", len(data))
	}
	if grown := agentMemory(t, c) - before; grown > 24<<20 {
		t.Errorf("the agents grew by %d MiB over 50 MiB of output, want hardly any growth", grown>>20)
	}
}

// agentMemory returns the largest resident set of the cluster's agents, in bytes.
func agentMemory(t *testing.T, c *cluster) int64 {
	t.Helper()
	var most int64
	for _, n := range c.Nodes {
		if n.Role == "agent" {
			most = max(most, harness.Resident(t, n.PID))
		}
	}
	return most
}

// TestSlowReaderLosesNothing reads 1.3 to 1.5 MB of output through a client that stalls
// for 10 s in the middle. Docker's own attach would lose the end.
func TestSlowReaderLosesNothing(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	const n = 1_400_000 // the conformance test of the runtimes tries the sizes around it
	task := c.Start(t, 0, api.TaskRequest{Image: harness.Prog, Command: []string{"prog", "spew", sizeOf(n), ";", "exit", "3"},
		MaxOutput: 4 << 20, Timeouts: api.Timeouts{Queue: api.Duration(5 * time.Minute)}})
	req, err := http.NewRequest(http.MethodGet, c.Endpoints[n%len(c.Endpoints)]+"/v2/tasks/"+task.ID+"/output?stream=stdout&follow=true", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(c.Key, c.Secret)
	resp, err := c.HTTP.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	head := make([]byte, 1000)
	if _, err := io.ReadFull(resp.Body, head); err != nil {
		t.Fatalf("status %d: %v", resp.StatusCode, err)
	}
	<-time.After(10 * time.Second) // the stall is what this tests
	rest, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	done := c.Await(t, task.ID, time.Minute)
	if done.ExitCode == nil || *done.ExitCode != 3 || done.Stdout.Bytes != int64(n) || done.Stdout.Truncated {
		t.Errorf("got exit %v, %d bytes, truncated %v; want 3, %d, false", done.ExitCode, done.Stdout.Bytes, done.Stdout.Truncated, n)
	}
	sum := sha256.Sum256(append(head, rest...))
	if got := hex.EncodeToString(sum[:]); got != done.Stdout.SHA256 || len(head)+len(rest) != n {
		t.Errorf("read %d bytes with hash %s, want %d with %s", len(head)+len(rest), got, n, done.Stdout.SHA256)
	}
}

// TestFollowShowsOutputAsItAppears reads lines while the program is still running.
func TestFollowShowsOutputAsItAppears(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	task := c.Start(t, 2, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("echo first; sleep 3; echo second")})
	req, _ := http.NewRequest(http.MethodGet, c.Endpoints[1]+"/v2/tasks/"+task.ID+"/output?stream=stdout&follow=true", nil)
	req.SetBasicAuth(c.Key, c.Secret)
	resp, err := c.HTTP.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	first := make([]byte, 6)
	if _, err := io.ReadFull(resp.Body, first); err != nil || string(first) != "first\n" {
		t.Fatalf("got %q %v, want the first line", first, err)
	}
	if state := c.Task(1, task.ID).State; state == api.StateFinished {
		t.Error("the first line came only after the end")
	}
	rest, err := io.ReadAll(resp.Body)
	if err != nil || string(rest) != "second\n" {
		t.Errorf("got %q %v, want the second line", rest, err)
	}
}

func TestTheOutputOfFailedAttemptsCanBeRead(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `id=$(ecsctl run -d --retry-program 2 --backoff 100ms --max-output 1KiB -l $GROUP $IMAGE sh -c '
echo out $ECS_ATTEMPT
if [ $ECS_ATTEMPT = 2 ]; then i=0; while [ $i -lt 400 ]; do echo noise >&2; i=$((i+1)); done; fi
if [ $ECS_ATTEMPT != 3 ]; then echo FATAL $ECS_ATTEMPT >&2; exit 3; fi')
ecsctl wait $id
for n in 1 3; do ecsctl logs --attempt $n $id 2>&1; done
ecsctl logs --attempt 2 --stream stderr --tail 1 $id 2>&1
ecsctl tasks show $id | grep -o -e '^  FATAL .*' -e ' backoff '
ecsctl logs --attempt 4 $id; echo $?
ecsctl logs --all-attempts --stream stdout $id`)
	s.Prints(t, "0\nout 1\nFATAL 1\nout 3\nFATAL 2\n  FATAL 1\n  FATAL 2\n backoff \n1\nout 1\nout 2\nout 3\n")
	says(t, s, "it has had 3", 1)
}

func TestRedirectedStdoutHasOnlyTheLastAttempt(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).ScriptWithin(t, 3*time.Minute, `set -o pipefail
run() { ecsctl run --retry-program 1 --backoff 500ms -l $GROUP "$@"; }
same='if [ $ECS_ATTEMPT = 1 ]; then seq 11; sleep 1; exit 3; fi; seq 20'
other='echo attempt $ECS_ATTEMPT; if [ $ECS_ATTEMPT = 1 ]; then seq 99; sleep 1; exit 3; fi'
{ run $IMAGE sh -c "$same" >rows; echo file $? $(wc -l <rows); } >1 &
{ run $IMAGE sh -c "$same" | wc -l; echo same $?; } >2 &
{ echo old >log; run -i $IMAGE sh -c "$other" >>log </dev/null; echo appended $? $(cat log); } >3 &
{ run $IMAGE sh -c "$other" | wc -l; echo other $?; } >4 &
{ run --all-attempts $IMAGE sh -c "$other" | wc -l; echo all $?; } >5 &
wait; cat 1 2 3 4 5`)
	s.Prints(t, "file 0 20\n20\nsame 0\nappended 0 old attempt 2\n100\nother 125\n101\nall 0\n")
}

func TestLongOutputArrivesWholeOrTheRequestFails(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	long := api.TaskRequest{Image: harness.Busybox, Command: []string{"seq", "300000"}}
	status, _, body := c.Get(0, "/v2/tasks/"+c.Run(t, 0, long).ID+"/output")
	if lines := bytes.Count(body, []byte("\n")); status != http.StatusOK || lines != 300_000 {
		t.Errorf("with the default limit: got %d with %d lines, want all of them", status, lines)
	}

	cut := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("seq 1000; sleep 600"), MaxOutput: 1000})
	path := "/v2/tasks/" + cut.ID + "/output"
	harness.Within(t, time.Minute, "the output of the running task is refused", func() bool {
		status, _, _ := c.Get(0, path)
		return status == http.StatusConflict
	})
	c.Script(t, `ecsctl logs $ID | wc -c; echo $PIPESTATUS; ecsctl kill $ID >/dev/null`, "ID="+cut.ID).Prints(t, "1000\n1\n")
	c.Await(t, cut.ID, time.Minute)
	if status, _, body := c.Get(0, path); status != http.StatusConflict || !bytes.Contains(body, []byte(api.CodeOutputTruncated)) {
		t.Errorf("a finished task: got %d %.200s, want output_truncated", status, body)
	}
}

func TestLogsPointsToTheAttemptBeforeABackoff(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `id=$(ecsctl run -d --retry-program 1 --backoff 1h -l $GROUP $IMAGE sh -c 'echo out; exit 3')
until ecsctl tasks show $id | grep -q ' exited '; do sleep 0.05; done
ecsctl logs $id; ecsctl kill $id >/dev/null; ecsctl logs $id; ecsctl logs --attempt 1 $id`)
	s.Prints(t, "out\n")
	says(t, s, "--attempt 1 prints", 2)
}
