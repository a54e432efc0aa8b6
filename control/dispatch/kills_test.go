package dispatch

import (
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// The results are those that agents of release 1.5.0 report too.
func TestKilledProcessesFailATask(t *testing.T) {
	const limit = "limit of 256MiB"
	oneKill := task.Usage{OOMKills: 1}
	survived := task.Result{Outcome: task.Exited, HasExit: true, Reason: task.OOMKillReason, Usage: oneKill}
	failed := survived
	failed.ExitCode = 3
	after := func(shortage string) task.Result {
		return task.Result{Outcome: task.Exited, HasExit: true, Reason: shortage}
	}
	for name, tt := range map[string]struct {
		spec           task.Spec
		upgradePending bool
		reported       task.Result
		outcome        task.Outcome
		code           int
		reason         string
	}{
		"a part of a pipeline": {reported: survived, outcome: task.OOMKilled, code: 137, reason: limit},
		"kills are allowed": {spec: task.Spec{AllowOOMKills: true}, reported: survived,
			outcome: task.Exited, reason: limit},
		"a sandbox":                 {spec: task.Spec{Idle: true}, reported: survived, outcome: task.Exited, reason: limit},
		"kills cannot be allowed":   {upgradePending: true, reported: survived, outcome: task.Exited, reason: limit},
		"the program's own failure": {reported: failed, outcome: task.Exited, code: 3, reason: limit},
		"the program itself": {spec: task.Spec{AllowOOMKills: true},
			reported: task.Result{Outcome: task.OOMKilled, ExitCode: 137}, outcome: task.OOMKilled, code: 137, reason: limit},
		"a pool that waits for its killed worker": {
			reported: task.Result{Outcome: task.TimedOut, Reason: "too slow", Usage: oneKill},
			outcome:  task.TimedOut, reason: "too slow; one of its processes was killed at the memory " + limit},
		"above the reservation": {reported: after(task.ShortOfMemory + ", with a reservation of 16MiB, so it was killed"),
			outcome: task.OOMKilled, code: 137, reason: "reservation of 16MiB"},
		"too many processes": {reported: after(task.ShortOfPids + ", so several of its processes were killed"),
			outcome: task.Exited, code: 137, reason: task.ShortOfPids},
		"a shortage without a kill": {reported: after(task.ShortOfPids + ", so it may have fewer for now"),
			outcome: task.Exited, reason: task.ShortOfPids},
	} {
		logVersion := uint32(state.LogVersionOOMKills)
		if tt.upgradePending {
			logVersion--
		}
		tt.spec.Resources.Memory = 256 << 20
		got := tt.reported
		judgeKills(&got, &tt.spec, logVersion)
		if got.Outcome != tt.outcome || got.ExitCode != tt.code || !strings.Contains(got.Reason, tt.reason) {
			t.Errorf("%s: got %s %d (%s), want %s %d (%s)", name, got.Outcome, got.ExitCode, got.Reason,
				tt.outcome, tt.code, tt.reason)
		}
	}
}
