//go:build full

package e2b

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestTheCodeInterpreterWorks(t *testing.T) {
	install(t)
	science := harness.Science(t)
	c := harness.Own(t, "--agents", "1", "--agent-cpus", "16", "--agent-memory", "8GiB")
	setEverywhere(t, c, "e2b_code_image="+science, "e2b_code_memory=600MiB", "e2b_memory=128MiB", "e2b_cpu_reservation=1",
		"e2b_isolation="+cmp.Or(os.Getenv("ECS_TEST_ISOLATION"), "default"))
	var beside sync.WaitGroup // that test mostly waits for code that ignores its interruption
	defer beside.Wait()
	beside.Go(func() { t.Run("own route", func(t *testing.T) { runCodeThroughEachNode(t, c) }) })
	runTests(t, c, "@e2b/code-interpreter", "code")
	setEverywhere(t, c, "e2b_code_image="+harness.Busybox)
	runTests(t, c, "@e2b/code-interpreter", "code-template")
}

// runCodeThroughEachNode uses a user without a name or a home.
func runCodeThroughEachNode(t *testing.T, c *harness.Cluster) {
	id := c.Start(t, 0, api.TaskRequest{Image: harness.Debian(t), Idle: true, User: "4321", Resources: api.Resources{CPU: 1000, Memory: 128 << 20}}).ID
	defer c.Cancel(t, 0, id)
	var boxes []*api.Sandbox
	for _, endpoint := range c.Endpoints {
		client, err := api.New([]string{endpoint}, c.Key, c.Secret, api.WithRoots(c.Roots()))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		boxes = append(boxes, client.Sandbox(id))
	}
	want := func(node int, q api.CodeRequest, part string) {
		t.Helper()
		r, err := boxes[node%len(boxes)].RunCode(t.Context(), q)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%+v %+v", *r, r.Error)
		}
		if !strings.Contains(got, part) {
			t.Errorf("%+v: got %.1000s, want %q in it", q, got, part)
		}
	}
	const soon = api.Duration(100 * time.Millisecond)

	harness.ForEach(30, 30, func(i int) { want(i, api.CodeRequest{Code: "n = globals().get('n', 0) + 1"}, "<nil>") })
	want(0, api.CodeRequest{Code: "while True: pass", Timeout: soon}, "TimedOut:true Restarted:} &{Name:KeyboardInterrupt")
	want(1, api.CodeRequest{Code: "n"}, "text/plain:30] Main:true")
	want(2, api.CodeRequest{Code: "n", Context: "other"}, "NameError")
	want(0, api.CodeRequest{Code: "true", Context: "other", Language: "bash"}, "runs python")
	for range 2 {
		if err := boxes[1].RemoveCodeContext(t.Context(), "other"); err != nil {
			t.Error(err)
		}
	}
	want(2, api.CodeRequest{Code: "echo $A", Context: "other", Language: "bash", Env: map[string]string{"A": "b"}}, "Stdout:b\n")
	want(0, api.CodeRequest{Code: "print('é' * 3_000_000, 'end')"}, "é end\n Stderr: Results:[] Error:<nil> ExecutionCount:33 Truncated:true StdoutTruncated:true StderrTruncated:false")
	want(0, api.CodeRequest{Code: "display(*range(1001)); n"}, "text/plain:30] Main:true")

	want(0, api.CodeRequest{Code: "import asyncio; await asyncio.sleep(0)"}, "<nil>")
	for range 20 { // the signal often arrives in the code of the event loop
		want(0, api.CodeRequest{Code: "while n: await asyncio.sleep(0)", Timeout: soon / 20}, "Name:KeyboardInterrupt")
	}
	want(0, api.CodeRequest{Code: "import os, signal, time; signal.pthread_sigmask(signal.SIG_BLOCK, [2])"}, "<nil>")
	want(1, api.CodeRequest{Code: "time.sleep(600)", Timeout: soon}, "has not ended within 10 s of its interruption")
	_, err := boxes[2].RunCode(t.Context(), api.CodeRequest{Code: "import os, time; os.kill(os.getppid(), 9); time.sleep(600)"})
	if !errors.As(err, new(*api.Uncertain)) || !errors.Is(err, &api.Problem{Code: api.CodeInterpreterFailed}) {
		t.Errorf("got %v from code that kills the interpreter, want its cause, and that the call is not repeated", err)
	}
	harness.Within(t, time.Minute, "the code ends with the interpreter", func() bool {
		left, err := boxes[2].Run(t.Context(), api.ExecRequest{Command: []string{"pgrep", "python"}})
		return err == nil && *left.ExitCode == 1
	})
	const told, untold = "ExecutionCount:1 Truncated:false StdoutTruncated:false StderrTruncated:false TimedOut:false Restarted:the interpreter was restarted", "Restarted:}"
	want(2, api.CodeRequest{Code: "1"}, told)
	want(0, api.CodeRequest{Code: "1"}, untold)
	want(0, api.CodeRequest{Code: "true", Context: "other", Language: "bash"}, told)
	want(0, api.CodeRequest{Code: "1", Context: "new"}, untold)
}
