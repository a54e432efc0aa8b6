package codec

import (
	"bytes"
	"cmp"
	"time"

	"ecs/control/codec/strictjson"
	"ecs/internal/task"
	"ecs/proto/api"
)

// parsePausing reads the members that say when a sandbox is paused and resumed. s.Idle and s.Timeouts must be set already.
func parsePausing(o *strictjson.Fields, s *task.Spec) {
	switch o.Text("on_deadline") {
	case "":
		s.PauseByDefault = s.Idle
	case api.OnDeadlineEnd:
	case api.OnDeadlinePause:
		s.PauseAtDeadline = true
	default:
		o.Faults.Add(o.At("on_deadline"), "", "must be %s or %s", api.OnDeadlineEnd, api.OnDeadlinePause)
	}
	s.AutoResume = o.Bool("auto_resume")
	needsIdle := func(used bool, pointer string) {
		if used && !s.Idle {
			o.Faults.Add(pointer, "", `needs "idle":true, because only a task without a program of its own can be paused`)
		}
	}
	needsIdle(s.PauseAtDeadline, o.At("on_deadline"))
	needsIdle(s.AutoResume, o.At("auto_resume"))
	needsIdle(s.Timeouts.Paused != 0, o.At("timeouts")+"/paused")
	if s.Timeouts.Idle != 0 && !s.Idle {
		o.Faults.Add(o.At("timeouts")+"/idle", "", `needs "idle":true; timeouts.run limits a task with a program of its own`)
	}
}

// parseSaveEvery reads how often a running sandbox is saved. It must follow parsePausing.
func parseSaveEvery(o *strictjson.Fields, r *Request) {
	const name = "save_every"
	if o.Take(name) == nil && r.Spec.PauseAtDeadline {
		r.DefaultSaveEvery = task.DefaultSaveEvery
	}
	switch r.Spec.SaveEvery = o.Duration(name, 0, task.MaxTimeout); {
	case r.Spec.SaveEvery == 0:
	case !r.Spec.Idle:
		o.Faults.Add(o.At(name), "", `needs "idle":true, because only a task without a program of its own can resume from saved files`)
	case r.Spec.SaveEvery < task.MinSaveEvery:
		o.Faults.Add(o.At(name), "", "must be at least %s, or 0s for no saves", task.MinSaveEvery)
	}
}

// ParseResume parses an api.ResumeRequest. The body may be empty.
func ParseResume(body []byte) (deadlineIn time.Duration, err error) {
	err = parseOptional(body, func(o *strictjson.Fields) { deadlineIn = parseDeadlineIn(o) })
	return deadlineIn, err
}

// ParseFork parses an api.ForkRequest, and fills in the default of its count. The body may be empty.
func ParseFork(body []byte) (r api.ForkRequest, err error) {
	err = parseOptional(body, func(o *strictjson.Fields) {
		count, _ := o.Count("count", 1, api.MaxForks)
		r = api.ForkRequest{Count: int(count), DeadlineIn: api.Duration(parseDeadlineIn(o))}
	})
	r.Count = cmp.Or(r.Count, 1)
	return r, err
}

func parseDeadlineIn(o *strictjson.Fields) time.Duration {
	return o.Duration("deadline_in", time.Millisecond, task.MaxTimeout)
}

func parseOptional(body []byte, read func(*strictjson.Fields)) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	return strictjson.Parse(body, read)
}

func renderOnDeadline(s *task.Spec) string {
	if s.PauseAtDeadline {
		return api.OnDeadlinePause
	}
	return ""
}

// renderPause adds what saves, pauses, moves and forks have left in a task.
func renderPause(v *api.Task, t *task.Task) {
	v.Moves, v.PauseError, v.ForkOf = t.Moves, t.PauseError, string(t.ForkOf)
	v.SaveError = t.SaveError
	if v.Spec.PauseByDefault = task.PausesByDefault(t); v.Spec.PauseByDefault {
		v.Spec.OnDeadline = api.OnDeadlinePause
	}
	if t.Saved != nil {
		v.SavedAt = t.Saved.At
	}
	if r := t.Rollback; r != nil {
		v.Rollback = &api.Rollback{At: r.At, To: r.To, Reported: r.Told, Reason: r.Reason, FilesKept: r.FilesKept}
	}
	if p := t.Paused; p != nil {
		v.Paused = &api.Pause{Since: p.Since, Expires: t.Expires(), SavedAt: t.Saved.At, Cause: string(p.Cause), Reason: p.Reason}
		v.Paused.Unasked = task.PausedUnasked(t)
		v.WaitingBecause = p.Explain()
	}
}
