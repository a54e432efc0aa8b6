package api

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"ecs/proto/api"
)

// marshalTask is json.Marshal for a task; a test compares them. New fields must be added
// in both places. Nearly every answer is a finished task, and reflection took a fifth of
// the time of a request.
func marshalTask(t *api.Task) ([]byte, error) {
	w := &jsonWriter{b: make([]byte, 0, 1536)} // enough for a task with a short command
	w.task(t)
	return w.b, w.err
}

// jsonWriter builds JSON. Each method writes one member. Methods whose names end in If
// omit zero values, like omitempty and omitzero.
type jsonWriter struct {
	b   []byte
	err error // the first error
}

func (w *jsonWriter) task(t *api.Task) {
	w.b = append(w.b, '{')
	w.text("id", t.ID)
	w.textIf("owner", t.Owner)
	w.textIf("submitted_by", t.SubmittedBy)
	w.text("cid", t.CID)
	w.textIf("trace_id", t.TraceID)
	w.textIf("idempotency_key", t.IdempotencyKey)
	w.text("state", t.State)
	w.textIf("outcome", t.Outcome)
	w.codeIf("exit_code", t.ExitCode)
	w.codeIf("stop_exit_code", t.StopExitCode)
	w.textIf("signal", t.Signal)
	w.textIf("exceeded", t.Exceeded)
	w.textIf("reason", t.Reason)
	w.textIf("hint", t.Hint)
	w.textIf("stopping", t.Stopping)
	w.anyIf("stdout", t.Stdout, t.Stdout != nil)
	w.anyIf("stderr", t.Stderr, t.Stderr != nil)
	w.truthIf("output_incomplete", t.OutputIncomplete)
	w.anyIf("outputs", t.Outputs, t.Outputs != nil)
	w.usageIf("usage", t.Usage)
	w.textIf("image_digest", t.ImageDigest)
	w.textIf("image_user", t.ImageUser)
	w.textIf("node", t.Node)
	w.textIf("node_name", t.NodeName)
	w.textIf("zone", t.Zone)
	w.attempts("attempts", t.Attempts)
	w.timeIf("submitted_at", t.SubmittedAt)
	w.timeIf("finished_at", t.FinishedAt)
	w.timesIf("times", t.Times)
	w.millisIf("overhead_ms", t.OverheadMS)
	w.textIf("warm", t.Warm)
	w.timeIf("not_before", t.NotBefore)
	w.textIf("waiting_because", t.WaitingBecause)
	w.wholeIf("queue_position", int64(t.QueuePosition))
	w.spec("spec", &t.Spec)
	w.b = append(w.b, '}')
}

func (w *jsonWriter) usageIf(name string, u *api.Usage) {
	if u == nil {
		return
	}
	w.open(name, '{')
	w.text("cpu", u.CPU.String())
	if u.MemoryPeak != 0 {
		w.text("memory_peak", u.MemoryPeak.String())
	}
	w.wholeIf("oom_kills", u.OOMKills)
	w.wholeIf("pids_refused", u.PidsRefused)
	w.b = append(w.b, '}')
}

func (w *jsonWriter) attempts(name string, all []api.Attempt) {
	if all == nil {
		w.any(name, nil)
		return
	}
	w.open(name, '[')
	for i := range all {
		a := &all[i]
		if i > 0 {
			w.b = append(w.b, ',')
		}
		w.b = append(w.b, '{')
		w.whole("number", int64(a.Number))
		w.text("node", a.Node)
		w.textIf("node_name", a.NodeName)
		w.text("zone", a.Zone)
		w.textIf("outcome", a.Outcome)
		w.codeIf("exit_code", a.ExitCode)
		w.textIf("reason", a.Reason)
		w.timeIf("placed", a.Placed)
		w.timeIf("started", a.Started)
		w.timeIf("ended", a.Ended)
		w.timeIf("retry_at", a.RetryAt)
		w.b = append(w.b, '}')
	}
	w.b = append(w.b, ']')
}

func (w *jsonWriter) timesIf(name string, t *api.Times) {
	if t == nil {
		return
	}
	w.open(name, '{')
	for _, part := range stepsOf(t) {
		w.millisIf(part.name+"_ms", part.ms)
	}
	w.b = append(w.b, '}')
}

func (w *jsonWriter) spec(name string, s *api.Spec) {
	w.open(name, '{')
	w.text("image", s.Image)
	w.textIf("pull", s.Pull)
	w.textsIf("command", s.Command)
	w.anyIf("entrypoint", s.Entrypoint, s.Entrypoint != nil)
	w.textsIf("env", s.Env)
	w.textsIf("secret_env", s.SecretEnv)
	w.textIf("workdir", s.Workdir)
	w.textIf("user", s.User)
	w.wholeIf("stdin_bytes", s.StdinBytes)
	w.truthIf("open_stdin", s.OpenStdin)
	w.truthIf("tty", s.TTY)
	w.anyIf("files", s.Files, len(s.Files) > 0)
	w.wholeIf("files_tar_bytes", s.FilesTarBytes)
	w.truthIf("await_files", s.AwaitFiles)
	w.textsIf("outputs", s.Outputs)
	w.textIf("stop_signal", s.StopSignal)
	w.resources("resources", &s.Resources)
	w.textsIf("ulimits", s.Ulimits)
	w.textIf("capabilities", s.Capabilities)
	w.textsIf("cap_add", s.CapAdd)
	w.text("network", s.Network)
	w.textIf("isolation", s.Isolation)
	w.open("timeouts", '{')
	w.durationIf("queue", s.Timeouts.Queue)
	w.durationIf("pull", s.Timeouts.Pull)
	w.durationIf("run", s.Timeouts.Run)
	w.durationIf("total", s.Timeouts.Total)
	if s.Timeouts.Grace != nil {
		w.text("grace", s.Timeouts.Grace.String())
	}
	w.b = append(w.b, '}')
	w.open("retry", '{')
	w.codeIf("infrastructure", s.Retry.Infrastructure)
	w.wholeIf("program", int64(s.Retry.Program))
	w.anyIf("on_exit_codes", s.Retry.OnExitCodes, len(s.Retry.OnExitCodes) > 0)
	w.durationIf("backoff", s.Retry.Backoff)
	w.b = append(w.b, '}')
	w.text("delivery", s.Delivery)
	w.text("lease", s.Lease.String())
	w.open("placement", '{')
	w.textsIf("zones", s.Placement.Zones)
	w.textIf("spread", s.Placement.Spread)
	w.textsIf("constraints", s.Placement.Constraints)
	w.b = append(w.b, '}')
	w.wholeIf("priority", int64(s.Priority))
	w.truthIf("has_registry_auth", s.HasRegistryAuth)
	w.text("max_output", s.MaxOutput.String())
	w.anyIf("labels", s.Labels, len(s.Labels) > 0)
	w.text("retention", s.Retention.String())
	w.b = append(w.b, '}')
}

func (w *jsonWriter) resources(name string, r *api.Resources) {
	w.open(name, '{')
	if r.CPU != 0 {
		w.name("cpu")
		w.b = append(w.b, r.CPU.String()...)
	}
	if r.CPULimit != 0 {
		w.name("cpu_limit")
		w.b = append(w.b, r.CPULimit.String()...)
	}
	if r.Memory != 0 {
		w.text("memory", r.Memory.String())
	}
	w.wholeIf("pids", r.Pids)
	if r.Shm != 0 {
		w.text("shm", r.Shm.String())
	}
	if r.Disk != 0 {
		w.text("disk", r.Disk.String())
	}
	w.b = append(w.b, '}')
}

func (w *jsonWriter) name(name string) {
	if w.b[len(w.b)-1] != '{' {
		w.b = append(w.b, ',')
	}
	w.b = append(append(append(w.b, '"'), name...), `":`...)
}

// open starts an object or an array.
func (w *jsonWriter) open(name string, brace byte) {
	w.name(name)
	w.b = append(w.b, brace)
}

// any writes a member with encoding/json.
func (w *jsonWriter) any(name string, value any) {
	w.name(name)
	w.value(value)
}

func (w *jsonWriter) value(value any) {
	b, err := json.Marshal(value)
	if err != nil && w.err == nil {
		w.err = fmt.Errorf("encode answer: %w", err)
	}
	w.b = append(w.b, b...)
}

func (w *jsonWriter) anyIf(name string, value any, there bool) {
	if there {
		w.any(name, value)
	}
}

func (w *jsonWriter) text(name, value string) {
	w.name(name)
	w.quote(value)
}

func (w *jsonWriter) textIf(name, value string) {
	if value != "" {
		w.text(name, value)
	}
}

func (w *jsonWriter) textsIf(name string, list []string) {
	if len(list) == 0 {
		return
	}
	w.open(name, '[')
	for i, value := range list {
		if i > 0 {
			w.b = append(w.b, ',')
		}
		w.quote(value)
	}
	w.b = append(w.b, ']')
}

// quote writes a string. It uses encoding/json if any character may need an escape.
func (w *jsonWriter) quote(value string) {
	for _, c := range []byte(value) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			w.value(value)
			return
		}
	}
	w.b = append(append(append(w.b, '"'), value...), '"')
}

func (w *jsonWriter) whole(name string, n int64) {
	w.name(name)
	w.b = strconv.AppendInt(w.b, n, 10)
}

func (w *jsonWriter) wholeIf(name string, n int64) {
	if n != 0 {
		w.whole(name, n)
	}
}

func (w *jsonWriter) codeIf(name string, code *int) {
	if code != nil {
		w.whole(name, int64(*code))
	}
}

func (w *jsonWriter) truthIf(name string, truth bool) {
	if truth {
		w.name(name)
		w.b = append(w.b, "true"...)
	}
}

func (w *jsonWriter) timeIf(name string, t time.Time) {
	if t.IsZero() {
		return
	}
	w.name(name)
	b, err := t.AppendText(append(w.b, '"'))
	if err != nil {
		w.value(t) // returns the same error
		return
	}
	w.b = append(b, '"')
}

func (w *jsonWriter) durationIf(name string, d api.Duration) {
	if d != 0 {
		w.text(name, d.String())
	}
}

// millisIf writes a result of ms, which never needs an exponent.
func (w *jsonWriter) millisIf(name string, ms *float64) {
	if ms != nil {
		w.name(name)
		w.b = strconv.AppendFloat(w.b, *ms, 'f', -1, 64)
	}
}
