package run

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestRunShowsBothStreamsAndExitsAsTheProgram(t *testing.T) {
	s := clitest.NewService(t)
	s.Task = clitest.FinishedTask(api.OutcomeExited, 42)
	s.Events = []api.Event{clitest.StateEvent(api.StatePending), clitest.OutputEvent(1, api.Stdout, 0, "one "), clitest.OutputEvent(1, api.Stderr, 0, "oops"),
		clitest.OutputEvent(1, api.Stdout, 4, "two")}
	i := invoke(s)
	if status := i.Run([]string{"run", "busybox", "sh", "-c", "exit 42"}); status != 42 {
		t.Errorf("got status %d, want 42", status)
	}
	if i.Out.String() != "one two" || i.Err.String() != "oops" {
		t.Errorf("got %q and %q, want the program's output and nothing else", i.Out, i.Err)
	}
	if got := s.Submitted[0]; got.Image != "busybox:latest" || !reflect.DeepEqual(got.Command, []string{"sh", "-c", "exit 42"}) {
		t.Errorf("got image %s and command %q", got.Image, got.Command)
	}
}

func TestRunSaysWhatIsWrongWithTheCertificateFile(t *testing.T) {
	i := invoke(clitest.NewService(t))
	status := i.Run([]string{"run", "--ca-cert", clitest.FileWith(t, "not a certificate"), "busybox"})
	if status != 125 || !strings.Contains(i.Err.String(), "no PEM certificate") {
		t.Errorf("got status %d and %q, want 125 and the reason", status, i.Err)
	}
}

func TestOutputSeenTwiceIsShownOnce(t *testing.T) {
	s := clitest.NewService(t)
	s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "abc"), clitest.OutputEvent(1, api.Stdout, 0, "abcdef"), clitest.OutputEvent(1, api.Stdout, 2, "cd")}
	i := invoke(s)
	if status := i.Run([]string{"run", "busybox"}); status != 0 || i.Out.String() != "abcdef" {
		t.Errorf("got status %d, %q, want 0, abcdef", status, i.Out)
	}
}

func TestLaterAttemptStartsItsOutputAgainAndThatIsSaid(t *testing.T) {
	s := clitest.NewService(t)
	s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "first"), clitest.OutputEvent(2, api.Stdout, 0, "second"), clitest.OutputEvent(1, api.Stdout, 5, "late")}
	i := invoke(s)
	i.Run([]string{"run", "--all-attempts", "busybox"})
	if i.Out.String() != "firstsecond" || !strings.Contains(i.Err.String(), "attempt 1 has ended") {
		t.Errorf("got %q and %q, want the output of both attempts and a message", i.Out, i.Err)
	}
}

func TestOutputThatTheEventsLackIsFetched(t *testing.T) {
	s := clitest.NewService(t)
	s.Task.Stdout = &api.Stream{Bytes: 10, Kept: 6, Truncated: true, Tail: "j", TailOffset: 9}
	s.Output = map[string]string{api.Stdout: "abcdef"}
	i := invoke(s)
	i.Run([]string{"run", "busybox"})
	if i.Out.String() != "abcdefj" || !strings.Contains(i.Err.String(), "stdout was truncated: 3 bytes are missing here") {
		t.Errorf("got %q and %q, want the output and a message that it was truncated", i.Out, i.Err)
	}
}

func TestExitStatusSaysHowTheTaskEnded(t *testing.T) {
	for _, tc := range []struct {
		outcome, reason string
		want            int
	}{
		{api.OutcomeExited, "", 0},
		{api.OutcomeTimedOut, "", 124},
		{api.OutcomeDeadlineExceeded, "", 124},
		{api.OutcomeQueueExpired, "", 124},
		{api.OutcomePullTimedOut, "", 124},
		{api.OutcomeOOMKilled, "", 137},
		{api.OutcomeCancelled, "", 130},
		{api.OutcomeImageNotFound, "", 125},
		{api.OutcomeImageDenied, "", 125},
		{api.OutcomeImageUnavailable, "", 125},
		{api.OutcomeImageInvalid, "", 125},
		{api.OutcomeInterrupted, "", 125},
		{api.OutcomeNodeLost, "", 125},
		{api.OutcomeStartFailed, `no such command: "/x" (it, or the interpreter it names, is not in the image)`, 127},
		{api.OutcomeStartFailed, `"/x" can't be executed: permission denied`, 126},
		{api.OutcomeStartFailed, `"/x" can't be executed: exec format error`, 126},
		{api.OutcomeStartFailed, "unable to find user x: no matching entries in passwd file", 125},
	} {
		s := clitest.NewService(t)
		s.Task = clitest.FinishedTask(tc.outcome, tc.want)
		s.Task.Reason = tc.reason
		i := invoke(s)
		if got := i.Run([]string{"run", "busybox"}); got != tc.want {
			t.Errorf("%s (%s): got status %d, want %d", tc.outcome, tc.reason, got, tc.want)
		}
		if tc.outcome != api.OutcomeExited && (!strings.Contains(i.Err.String(), tc.outcome) || !strings.Contains(i.Err.String(), tc.reason)) {
			t.Errorf("%s: got %q, want the outcome and the reason", tc.outcome, i.Err)
		}
	}
}

func TestProgramThatMissesSomethingGetsAHint(t *testing.T) {
	for _, tc := range []struct {
		stderr, network string
		exit            int
		want            string
	}{
		{"ping: bad address 'example.com'", "none", 1, "--network egress"},
		{"wget: can't connect: Network is unreachable", "none", 1, "--network egress"},
		{"wget: can't connect: Network is unreachable", "egress", 1, ""},
		{"wget: can't connect: Network is unreachable", "none", 0, ""},
		{"chown: /x: Operation not permitted", "none", 1, "--cap-add"},
		{"sh: can't fork: Resource temporarily unavailable", "none", 2, "limit of 256 processes and threads, which can be up to 4096: try a higher --pids-limit"},
		{"just wrong", "none", 1, ""},
	} {
		s := clitest.NewService(t)
		s.Task = clitest.FinishedTask(api.OutcomeExited, tc.exit)
		s.Task.Spec.Network, s.Task.Spec.Resources.Pids = tc.network, 256
		s.Events = []api.Event{clitest.OutputEvent(1, api.Stderr, 0, tc.stderr)}
		i := invoke(s)
		i.Run([]string{"run", "busybox"})
		said := strings.TrimPrefix(i.Err.String(), tc.stderr)
		if tc.want == "" && said != "" || !strings.Contains(said, tc.want) {
			t.Errorf("%s, network %s, exit %d: got %q, want %q", tc.stderr, tc.network, tc.exit, said, tc.want)
		}
	}
}

func TestFirstCtrlCCancelsAndStays(t *testing.T) {
	s := clitest.NewService(t)
	s.Hold = make(chan struct{})
	s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "begun")}
	i := invoke(s)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "busybox"}) }()
	clitest.WaitFor(t, "output appears while the program runs", func() bool { return i.Out.String() == "begun" })
	i.Signals <- os.Interrupt
	if status := <-ended; status != 130 {
		t.Errorf("got status %d, want 130", status)
	}
	if s.Cancelled != 1 || !strings.Contains(i.Err.String(), "cancelling") || !strings.Contains(i.Err.String(), "cancelled (task t1)") {
		t.Errorf("got %d cancels and %q", s.Cancelled, i.Err)
	}
}

func TestSecondCtrlCKillsAndThirdLeaves(t *testing.T) {
	s := clitest.NewService(t)
	s.Hold = make(chan struct{})
	s.Cancelled = 1 // so that the cancellation does not end it
	s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "begun")}
	i := invoke(s)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "busybox"}) }()
	clitest.WaitFor(t, "output", func() bool { return i.Out.String() == "begun" })
	i.Signals <- os.Interrupt
	clitest.WaitFor(t, "cancel is asked for", func() bool { s.Mu.Lock(); defer s.Mu.Unlock(); return s.Cancelled == 2 })
	i.Signals <- os.Interrupt // so soon that it is treated as the same signal
	again := time.NewTimer(2 * cli.SameSignal)
	defer again.Stop()
	select {
	case status := <-ended:
		t.Fatalf("exited with status %d for one signal that came twice", status)
	case <-again.C:
		i.Signals <- os.Interrupt
	}
	clitest.WaitFor(t, "the task is killed", func() bool { s.Mu.Lock(); defer s.Mu.Unlock(); return s.Killed == 1 })
	again.Reset(2 * cli.SameSignal)
	<-again.C
	i.Signals <- os.Interrupt
	if status := <-ended; status != 130 || !strings.Contains(i.Err.String(), "interrupted; task t1 is being cancelled") {
		t.Errorf("got status %d, %q, want 130 and a message that the task is being cancelled", status, i.Err)
	}
}

func TestWaitingTaskSaysWhy(t *testing.T) {
	s := clitest.NewService(t)
	s.Hold = make(chan struct{})
	s.Waiting = "0 of 3 nodes can take it"
	s.Events = []api.Event{clitest.StateEvent(api.StatePending)}
	i := invoke(s)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "busybox"}) }()
	clitest.WaitFor(t, "the reason is shown", func() bool { return strings.Contains(i.Err.String(), "task t1 waits: "+s.Waiting) })
	i.Signals <- os.Interrupt
	<-ended
}

func TestDetachPrintsTheIDAlone(t *testing.T) {
	i := invoke(clitest.NewService(t))
	if status := i.Run([]string{"run", "-d", "busybox"}); status != 0 || i.Out.String() != "t1\n" || i.Err.String() != "" {
		t.Errorf("got status %d, %q, %q, want 0 and the id", status, i.Out, i.Err)
	}
}

func TestRefusedRunExitsWith125AndSaysWhyWithoutControlBytes(t *testing.T) {
	for _, args := range [][]string{
		{"run", "bad:1"}, {"run"}, {"run", "--nope", "busybox"}, {"run", "--memory", "lots", "busybox"},
		{"run", "--pull", "sometimes", "busybox"}, {"run", "--pids-limit", "0", "busybox"}, {"run", "--shm-size", "some", "busybox"},
		{"run", "--webhook", "https://hooks.example/no-secret", "busybox"},
	} {
		i := invoke(clitest.NewService(t))
		if status := i.Run(args); status != 125 || i.Err.String() == "" || strings.Contains(i.Err.String(), "\x1b") {
			t.Errorf("%v: got status %d, %q, want 125 and a reason in plain text", args, status, i.Err)
		}
	}
}

func TestFlagsBecomeTheRequest(t *testing.T) {
	s := clitest.NewService(t)
	i := invoke(s, "HERE=from here", "ECS_REGISTRY_PASSWORD=pw", "ECS_WEBHOOK_SECRET=whsec_x")
	args := []string{"run", "-d", "--webhook", "https://hooks.example/a", "-e", "A=1", "-e", "HERE", "-e", "UNSET", "--secret-env", "B=2", "-u", "nobody", "-w", "/srv",
		"-m", "128MiB", "--cpus", "0.5", "--shm-size", "1g", "--pids-limit", "400", "--ulimit", "nofile=10:20", "--ulimit", "core=-1", "--network", "egress", "-l", "team=x", "--zone", "a", "--zone", "b", "--cap-add", "NET_RAW,kill", "--cap-add", "default",
		"--retry", "0", "--at-most-once", "--timeout", "90s", "--max-output", "2MiB", "--entrypoint", "", "--registry-user", "me",
		"--stop-timeout", "0", "--stop-signal", "SIGINT", "--max-outputs", "5g",
		"reg.example/x:1", "cmd", "-u", "not-ours"}
	if status := i.Run(args); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	none := 0
	want := api.TaskRequest{
		Exec:    true,
		Webhook: &api.Webhook{URL: "https://hooks.example/a", Secret: "whsec_x"},
		Image:   "reg.example/x:1", Command: []string{"cmd", "-u", "not-ours"}, Entrypoint: []string{}, Env: []string{"A=1", "HERE=from here"},
		SecretEnv: []string{"B=2"}, User: "nobody", Workdir: "/srv", Network: "egress", CapAdd: []string{"NET_RAW", "kill"}, Capabilities: "docker",
		Resources: api.Resources{Memory: 128 << 20, CPU: 500, CPULimit: 500, Shm: 1 << 30, Pids: 400}, Ulimits: []string{"nofile=10:20", "core=-1"}, Labels: map[string]string{"team": "x"},
		Placement: api.Placement{Zones: []string{"a", "b"}}, Retry: api.Retry{Infrastructure: &none}, Delivery: "at_most_once",
		Timeouts: api.Timeouts{Run: api.Duration(90 * time.Second), Grace: new(api.Duration(0))}, StopSignal: "SIGINT", MaxOutput: 2 << 20,
		RegistryAuth: &api.RegistryAuth{Username: "me", Password: "pw"}, MaxOutputs: 5 << 30,
	}
	if got := s.Submitted[0]; !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestRetriesBecomeTheRequest(t *testing.T) {
	s := clitest.NewService(t)
	args := []string{"run", "-d", "-i", "--retry-program", "4", "--retry-on", "3,137", "--backoff", "10s", "busybox:1"}
	if i := invoke(s); i.Run(args) != 0 {
		t.Fatal(i.Err)
	}
	got := s.Submitted[0]
	want := api.Retry{Program: 4, OnExitCodes: []int{3, 137}, Backoff: api.Duration(10 * time.Second)}
	if !reflect.DeepEqual(got.Retry, want) || got.Delivery != api.DeliveryAtLeastOnce {
		t.Errorf("got %+v, %q, want %+v at least once", got.Retry, got.Delivery, want)
	}
}

func TestSizesMayBeWrittenAsForDocker(t *testing.T) {
	for size, want := range map[string]api.Size{"512m": 512 << 20, "1g": 1 << 30, "64K": 64 << 10, "128MiB": 128 << 20, "10000000": 10000000} {
		s := clitest.NewService(t)
		if status := invoke(s).Run([]string{"run", "-d", "-m", size, "busybox"}); status != 0 {
			t.Errorf("%s: got status %d", size, status)
			continue
		}
		if got := s.Submitted[0].Resources.Memory; got != want {
			t.Errorf("%s: got %s, want %s", size, got, want)
		}
	}
}
