package runner

import (
	"errors"
	"log/slog"
	"time"

	"ecs/agent/journal"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

// recorder writes an attempt to the journal, so that a later process can adopt it. It belongs to
// the runner's goroutine.
type recorder struct {
	journal *journal.Journal
	log     *slog.Logger
	times   *timeline

	// base holds the fields of every record. Its Begun is zero as long as the journal has none.
	base journal.Record
}

func (j *recorder) exists() bool { return !j.base.Begun.IsZero() }

func (j *recorder) put(record journal.Record) error {
	record.Timings = j.times.Timings
	return j.journal.Put(record)
}

// begin records that the program may start.
func (j *recorder) begin() error {
	j.base.Begun = time.Now()
	return j.put(j.base)
}

// writeStop records why the program is about to be ended, because a later process could not tell
// that from the exit alone. killAt may be nil.
func (j *recorder) writeStop(why error, killAt *time.Time) {
	record := j.base
	if stop, ok := errors.AsType[*Stopped](why); ok {
		record.Stop = &journal.Stop{Outcome: stop.Outcome, Reason: stop.Reason, ForDisk: stop.ForDisk}
	} else if errors.Is(why, errRunTime) {
		record.Stop = &journal.Stop{Outcome: task.TimedOut, Reason: errRunTime.Error()}
	}
	if record.Stop == nil || !j.exists() {
		return // an abandoned attempt needs no reason
	}
	if killAt != nil {
		record.Stop.KillAt = *killAt
	}
	if err := j.put(record); err != nil {
		j.log.Warn("could not store in the journal why the program is ended", "err", err)
	}
}

// writeResult records the result, so that a later process can report it if this one does not.
func (j *recorder) writeResult(result *task.Result) {
	if !j.exists() {
		return
	}
	record := j.base
	record.Result, record.StartedAt, record.EndedAt = result, j.times.startedAt, j.times.endedAt
	if err := j.put(record); err != nil {
		j.log.Warn("could not store the result in the journal", "err", err)
	}
}

// timeline holds when the program started and ended, and how long the steps of the attempt took.
type timeline struct {
	task.Timings
	startedAt, endedAt time.Time
}

// noteExit sets the program's part of the timings. The engine may confirm a start after the
// program has started or even ended, and may report the end late. noteExit corrects for that, so
// that no time is counted twice.
func (t *timeline) noteExit(exit runtime.Exit) {
	asked, now := t.startedAt.Add(-t.Start), time.Now()
	t.Run, t.Output = exit.Run, exit.Output
	if t.Run <= 0 {
		t.Run = now.Sub(t.startedAt)
	}
	t.endedAt = now
	if began := exit.StartedAt; !began.IsZero() {
		t.startedAt = began
		if last := began.Add(t.Run + t.Output); last.After(asked) && last.Before(now) {
			t.endedAt = now.Add(-now.Sub(last))
		}
	}
	t.Start = max(0, min(t.Start, t.endedAt.Sub(asked)-t.Run-t.Output))
}

// addOutput counts the time since the program's end as the time for keeping its output and files.
func (t *timeline) addOutput() {
	if !t.endedAt.IsZero() {
		t.Output += time.Since(t.endedAt)
		t.endedAt = time.Now()
	}
}
