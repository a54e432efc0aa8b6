package lifecycle

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/sandbox/templates"
	"ecs/internal/sandbox"
	"ecs/internal/task"
)

const (
	// historyWithin is how long a request for logs waits for the sandbox's container.
	historyWithin = 5 * time.Second
	// loggedCommand is how many bytes of a command line an entry has at most.
	loggedCommand = 256
	// logBytes is the memory that is reserved for each entry. A response has each entry twice, and JSON may escape all of it.
	logBytes = 4 << 10
)

// logEntry is one event in the life of a sandbox or of one of its commands.
type logEntry struct {
	Time    time.Time         `json:"timestamp"`
	Level   string            `json:"level"`
	Message string            `json:"message"`
	Fields  map[string]string `json:"fields"`
}

// logLine is the older form of a logEntry, which E2B's CLI prints. Line is a JSON object.
type logLine struct {
	Time time.Time `json:"timestamp"`
	Line string    `json:"line"`
}

func (e logEntry) line() logLine {
	all := map[string]string{"level": e.Level, "message": e.Message}
	maps.Copy(all, e.Fields)
	text, _ := json.Marshal(all) // strings can always be encoded
	return logLine{e.Time, string(text)}
}

// logs responds with the events of a sandbox, even after it has ended. ECS stores no log, so they come from the task's record and
// from the commands that its current container remembers. The call neither resumes a sandbox nor counts as use.
func (h *Resource) logs(w http.ResponseWriter, r *route.Request) error {
	v2 := strings.HasPrefix(r.URL.Path, "/v2/")
	q, err := parseLogQuery(r.Query, v2)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	t, err := h.FindEvenIfEnded(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	entries := lifeEvents(t)
	if warning := t.SaveWarning(h.Now()); warning != "" {
		entries = append(entries, lifeEvent(unsavedSince(t), "warn", warning))
	}
	if t.State == task.Running {
		entries = append(entries, h.commandEvents(r, t, q.from)...)
	}
	entries = q.choose(entries)
	if v2 {
		return route.WriteJSON(w, http.StatusOK, map[string]any{"logs": entries})
	}
	lines := make([]logLine, len(entries))
	for i, e := range entries {
		lines[i] = e.line()
	}
	return route.WriteJSON(w, http.StatusOK, map[string]any{"logs": lines, "logEntries": entries})
}

func lifeEvent(at time.Time, level, message string) logEntry {
	return logEntry{at.UTC(), level, message, map[string]string{"logger": "sandbox"}}
}

// lifeEvents returns what a task's record says about the sandbox's past.
func lifeEvents(t *task.Task) []logEntry {
	events := []logEntry{lifeEvent(t.SubmittedAt, "info", "The sandbox was created")}
	for _, a := range t.Attempts {
		if !a.StartedAt.IsZero() {
			events = append(events, lifeEvent(a.StartedAt, "info", "The sandbox has started"))
		}
		if a.Outcome != "" && (t.Result == nil || a.Number != t.LastAttempt() || a.Outcome != t.Result.Outcome) {
			events = append(events, endEvent(a.EndedAt, "The sandbox's container has ended", a.Outcome, a.Reason))
		}
	}
	if t.Rollback != nil {
		events = append(events, lifeEvent(t.Rollback.At, "warn", t.Rollback.Explain()))
	}
	if t.Result != nil {
		events = append(events, endEvent(t.FinishedAt, "The sandbox has ended", t.Result.Outcome, t.Result.Reason))
	}
	return events
}

// unsavedSince returns the time from which a running sandbox's changes are not saved.
func unsavedSince(t *task.Task) time.Time {
	if t.SavedWhileRunning() {
		return t.Saved.At
	}
	return t.Live().StartedAt
}

func endEvent(at time.Time, message string, outcome task.Outcome, reason string) logEntry {
	e := lifeEvent(at, "error", message)
	if slices.Contains([]task.Outcome{task.Paused, task.Cancelled, task.DeadlineExceeded}, outcome) {
		e.Level = "info"
	}
	e.Fields["outcome"], e.Fields["reason"] = string(outcome), reason
	return e
}

// commandEvents returns the starts and ends of a running sandbox's commands. A failure only adds a warning, because logs matter most
// when something is wrong. The warning has the time of the container's start, so that a client that follows the log skips no command.
func (h *Resource) commandEvents(r *route.Request, t *task.Task, since time.Time) (events []logEntry) {
	ctx, cancel := context.WithTimeout(r.Context(), historyWithin)
	defer cancel()
	err := h.Sandboxes.Dialer.Observer(t).History(ctx, since, func(s sandbox.Status) error {
		own := eventsOfCommand(s)
		events = append(events, own...)
		return h.Reserve(r, int64(len(own))*logBytes)
	})
	if err != nil {
		return []logEntry{lifeEvent(t.Live().StartedAt, "warn", "The sandbox's commands cannot be listed: "+err.Error())}
	}
	return events
}

func eventsOfCommand(s sandbox.Status) []logEntry {
	fields := map[string]string{"logger": "process", "event_type": "process_start", "pid": strconv.Itoa(s.PID)}
	if len(s.Argv) > 0 { // the container forgets the command lines of old commands
		fields["command"] = strings.Join(sandbox.ShortArgv(templates.AsRequested(s.Argv), loggedCommand), " ")
	}
	events := []logEntry{{s.StartedAt.UTC(), "info", fmt.Sprintf("The process %d has started", s.PID), fields}}
	if s.Exit == nil {
		return events
	}
	end := logEntry{s.Exit.At.UTC(), "info", fmt.Sprintf("The process %d has ended", s.PID), maps.Clone(fields)}
	end.Fields["event_type"], end.Fields["exit_code"] = "process_end", strconv.Itoa(s.Exit.Code)
	if s.Exit.TimedOut {
		end.Level, end.Fields["reason"] = "warn", "it was killed at its timeout"
	} else if s.Exit.Shortage != "" {
		end.Level, end.Fields["reason"] = "warn", s.Exit.Shortage
	}
	return append(events, end)
}
