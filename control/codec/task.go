package codec

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/hint"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// RenderTask returns a task as the API shows it, without the content of its output. The
// names of its nodes come from sn.
func RenderTask(t *task.Task, sn *state.Snapshot) api.Task {
	v := api.Task{
		ID: string(t.ID), Owner: t.Owner, SubmittedBy: t.SubmittedBy, CID: t.CID, TraceID: telemetry.TraceID(t.Trace), IdempotencyKey: t.Key,
		Batch: string(t.Batch), State: t.State.String(),
		Attempts: make([]api.Attempt, 0, len(t.Attempts)), SubmittedAt: t.SubmittedAt, FinishedAt: t.FinishedAt, NotBefore: t.RetryAt(),
		Deadline: t.Deadline(), FilesStored: t.StoredFiles != nil, Spec: renderSpec(&t.Spec),
	}
	for i := range t.Attempts {
		v.Attempts = append(v.Attempts, renderAttempt(t, &t.Attempts[i], sn))
	}
	if a := currentAttempt(t); a != nil {
		v.Node, v.NodeName, v.Zone = string(a.Node), nodeName(sn, a.Node), a.Zone
	}
	v.KeyName = KeyName(sn, cmp.Or(t.SubmittedBy, t.Owner))
	v.ImageDigest = t.Spec.Stored.Digest
	for _, warning := range hint.Warnings(&t.Spec) {
		AddWarning(&v, warning)
	}
	renderPause(&v, t)
	if t.State != task.Finished {
		v.Stopping = string(t.StopAs)
		return v
	}
	renderResult(&v, t)
	return v
}

// AddWarning adds a warning, which may be empty, to those of a task.
func AddWarning(v *api.Task, warning string) {
	if v.Warning != "" && warning != "" {
		v.Warning += "; also, "
	}
	v.Warning += warning
}

// RenderWithTimes is like RenderTask, but adds the times of the steps if the task has finished.
func RenderWithTimes(t *task.Task, sn *state.Snapshot) api.Task {
	v := RenderTask(t, sn)
	if t.Result != nil {
		times, overhead := StepTimes(t, nil)
		v.Times, v.OverheadMS = &times, Millis(overhead)
	}
	return v
}

// RenderWithOutput is like RenderTask, but adds the first and last bytes of the output, which
// are in the replicated state.
func RenderWithOutput(t *task.Task, sn *state.Snapshot) api.Task {
	v := RenderTask(t, sn)
	if t.Result != nil && v.Stdout != nil {
		v.Stdout.Encoding, v.Stdout.Data = EncodeData(Beginning(&t.Result.Stdout, api.MaxInline))
		v.Stderr.Encoding, v.Stderr.Data = EncodeData(Beginning(&t.Result.Stderr, api.MaxInline))
		AddTails(&v, t)
		AddHint(&v, t, nil)
	}
	return v
}

// nodeName returns the name of a node, or "" if the cluster no longer knows the node.
func nodeName(sn *state.Snapshot, id task.NodeID) string {
	if n := sn.Node(id); n != nil {
		return n.Name
	}
	return ""
}

// KeyName returns the name of a key, or "" if it has none or the cluster no longer knows it.
func KeyName(sn *state.Snapshot, id string) string {
	if k := sn.Key(id); k != nil {
		return k.Name
	}
	return ""
}

// AddHint adds advice for a task that failed. The advice depends on the end of the task's
// standard error. stderr is what the caller has fetched of that stream, or nil.
func AddHint(v *api.Task, t *task.Task, stderr []byte) {
	switch st := &t.Result.Stderr; {
	case len(st.Tail) > 0:
		stderr = st.Tail
	case len(st.Head) >= len(stderr):
		stderr = st.Head
	}
	var all []string
	for _, h := range hint.For(v, stderr) {
		all = append(all, h.Why+": try "+h.Field)
	}
	v.Hint = strings.Join(all, "; ")
}

func renderAttempt(t *task.Task, a *task.Attempt, sn *state.Snapshot) api.Attempt {
	v := api.Attempt{Number: a.Number, Node: string(a.Node), NodeName: nodeName(sn, a.Node), Zone: a.Zone, Outcome: string(a.Outcome), Reason: a.Reason,
		Placed: a.PlacedAt, Started: a.StartedAt, Ended: a.EndedAt, RetryAt: a.RetryAt, PassedOn: a.PassedOn}
	if a.Output != nil {
		renderEarlierOutput(&v, t.OutputOf(a.Number).Result)
	}
	switch r := t.Result; {
	case a.Outcome == task.Paused: // clients rely on the list of outcomes being closed
		v.Outcome, v.Saved, v.RetryAt = api.OutcomeInterrupted, true, time.Time{}
	case a.HasExit:
		v.ExitCode = &a.ExitCode
	case r != nil && r.Attempt == a.Number && r.HasExit && r.Outcome == a.Outcome:
		v.ExitCode = &r.ExitCode
	}
	return v
}

// renderEarlierOutput describes the streams of an attempt after which the task was queued again.
func renderEarlierOutput(v *api.Attempt, r *task.Result) {
	v.Stdout, v.Stderr = renderStream(&r.Stdout), renderStream(&r.Stderr)
	v.Stdout.Attempt, v.Stderr.Attempt = r.Attempt, r.Attempt
	addTail(v.Stdout, &r.Stdout)
	addTail(v.Stderr, &r.Stderr)
}

// currentAttempt returns the running attempt, or the one whose result the task has.
func currentAttempt(t *task.Task) *task.Attempt {
	if t.State == task.Pending || len(t.Attempts) == 0 {
		return nil
	}
	if t.State == task.Finished && t.Result != nil {
		// If the attempts have failed to start in different ways, the outcome may be that of an earlier one.
		for i, a := range slices.Backward(t.Attempts) {
			if a.Outcome == t.Result.Outcome && a.Outcome.LikelyMistake() {
				return &t.Attempts[i]
			}
		}
		for i := range t.Attempts {
			if t.Attempts[i].Number == t.Result.Attempt {
				return &t.Attempts[i]
			}
		}
	}
	return &t.Attempts[len(t.Attempts)-1]
}

func renderResult(v *api.Task, t *task.Task) {
	r := t.Result
	if r == nil {
		return
	}
	v.Outcome, v.Signal, v.Reason, v.ImageDigest = string(r.Outcome), r.Signal, r.Reason, cmp.Or(v.ImageDigest, r.ImageDigest)
	v.ImageUser, v.Warm = r.ImageUser, t.Timings.Warm
	v.StopExitCode, v.Exceeded, v.RefusedHosts = r.StopExitCode, r.Exceeded, RenderRefusedHosts(r.RefusedHosts)
	if r.ArgsDropped {
		v.Warning = `the image's ENTRYPOINT has the shell form, which drops arguments: write it as a list, such as ENTRYPOINT ["sh", "/job.sh"], ` +
			"or replace it with entrypoint (--entrypoint)"
	}
	if r.HasExit {
		v.ExitCode = &r.ExitCode
	}
	v.Stdout, v.Stderr = renderStream(&r.Stdout), renderStream(&r.Stderr)
	v.Outputs = renderOutputs(t)
	if r.NotStored != "" || r.UsesStore() {
		v.Stored, v.NotStoredBecause = new(r.NotStored == ""), r.NotStored
	}
	if u := r.Usage; u != (task.Usage{}) {
		v.Usage = &api.Usage{CPU: api.Duration(u.CPU.Round(cpuUnit)), MemoryPeak: api.Size(u.MemoryPeak), OOMKills: u.OOMKills, PidsRefused: u.PidsRefused}
	}
}

// cpuUnit is the precision of processor times. Init needs about as much.
const cpuUnit = 100 * time.Microsecond

// renderStream describes a stream, without its content.
func renderStream(st *task.Stream) *api.Stream {
	return &api.Stream{Bytes: st.Bytes, Kept: st.Kept, SHA256: HashOf(st), Truncated: st.Truncated}
}
