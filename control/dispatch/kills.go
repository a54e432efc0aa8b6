package dispatch

import (
	"fmt"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// judgeKills corrects an agent's result if processes of the task were killed. It names the memory limit in the reason,
// and turns a success into a failure. The leader does this, and not the agent, so that the outcome does not depend on the
// agent's version.
//
// An exit code other than 0 stays as it is. The task has failed anyway, and its rules for retries may need the code.
func judgeKills(r *task.Result, s *task.Spec, logVersion uint32) {
	// In an earlier log version no task can have AllowOOMKills, so its owner could do nothing about the failure.
	fails := logVersion >= state.LogVersionOOMKills && s.FailsByKill(r)
	nameMemoryLimit(r, s)
	if !fails {
		return
	}
	r.ExitCode = task.ExitOOMKilled
	if r.Usage.OOMKills > 0 || strings.HasPrefix(r.Reason, task.ShortOfMemory) {
		r.Outcome = task.OOMKilled
	}
	r.Reason += "; the program exited with 0, which counts as success only with allow_oom_kills (--allow-oom-kills)"
}

// nameMemoryLimit adds the task's memory limit to the reason of a result in which that limit has killed a process.
func nameMemoryLimit(r *task.Result, s *task.Spec) {
	limit := api.Size(s.Resources.Memory)
	switch {
	case strings.HasPrefix(r.Reason, task.ShortOfMemory): // The reason names the reservation, which was the limit.
	case r.Outcome == task.OOMKilled:
		r.Reason = fmt.Sprintf("the program needed more memory than its limit of %s", limit)
	case r.Usage.OOMKills > 0 && (r.Outcome == task.Exited || r.Outcome == task.TimedOut):
		killed := fmt.Sprintf("one of its processes was killed at the memory limit of %s", limit)
		if r.Reason == "" || r.Reason == task.OOMKillReason {
			r.Reason = killed
		} else {
			r.Reason += "; " + killed
		}
	}
}
