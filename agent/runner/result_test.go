package runner

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

func TestResultOf(t *testing.T) {
	broken := errors.New("broken")
	for _, tc := range []struct {
		name string
		exit runtime.Exit
		err  error
		want task.Result
	}{
		{"exit", runtime.Exit{Code: 3}, nil, task.Result{Outcome: task.Exited, HasExit: true, ExitCode: 3}},
		{"signal", runtime.Exit{Code: 143, Signal: "SIGTERM"}, nil, task.Result{Outcome: task.Exited, HasExit: true, ExitCode: 143, Signal: "SIGTERM"}},
		{"a child out of memory", runtime.Exit{Code: 5, Usage: task.Usage{OOMKills: 1}}, nil,
			task.Result{Outcome: task.Exited, HasExit: true, ExitCode: 5, Reason: "one of its processes was killed because the container was out of memory"}},
		{"out of memory", runtime.Exit{Signal: "SIGKILL", OOMKilled: true}, nil,
			task.Result{Outcome: task.OOMKilled, HasExit: true, ExitCode: 137, Signal: "SIGKILL", Reason: "the program needed more memory than its limit"}},
		{"taken away", runtime.Exit{Code: 137, Interrupted: "killed"}, nil, task.Result{Outcome: task.Interrupted, Reason: "killed"}},
		{"stopped", runtime.Exit{Code: 137}, &Stopped{Outcome: task.DeadlineExceeded, Reason: "late"}, task.Result{Outcome: task.DeadlineExceeded, Reason: "late"}},
		{"failure", runtime.Exit{}, fmt.Errorf("start: %w", &runtime.Failure{Outcome: task.StartFailed, Reason: "bad user", Err: broken}),
			task.Result{Outcome: task.StartFailed, Reason: "bad user"}},
		{"failure without a reason", runtime.Exit{}, &runtime.Failure{Outcome: task.ImageInvalid, Err: broken},
			task.Result{Outcome: task.ImageInvalid, Reason: "broken"}},
		{"a failure with a long reason", runtime.Exit{}, &runtime.Failure{Outcome: task.StartFailed, Reason: strings.Repeat("é", 5000)},
			task.Result{Outcome: task.StartFailed, Reason: strings.Repeat("é", 512) + "..."}},
		{"the engine's", runtime.Exit{}, broken, task.Result{Outcome: task.Interrupted, Reason: "broken"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := resultOf(tc.exit, tc.err); fmt.Sprint(*got) != fmt.Sprint(tc.want) {
				t.Errorf("got %+v, want %+v", *got, tc.want)
			}
		})
	}
}
