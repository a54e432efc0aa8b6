package tasks

import (
	"context"
	"fmt"
	"strings"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// taskNote says in a few words what the owner of a task should know. It is empty for most tasks.
func taskNote(t api.Task, now time.Time) string {
	var notes []string
	if p := t.ImageProgress; p != nil {
		notes = append(notes, "image: "+p.String())
	}
	if p := t.Paused; p != nil {
		switch p.Cause {
		case api.PauseLost:
			notes = append(notes, "container lost")
		case api.PauseResumeFailed:
			notes = append(notes, "resume failed")
		}
		notes = append(notes, "expires in "+timeLeft(p.Expires, now))
	}
	if t.PauseError != "" {
		notes = append(notes, "could not be saved")
	}
	if t.SaveError != "" {
		notes = append(notes, "last save failed")
	}
	if t.Moves > 0 {
		notes = append(notes, "moved "+howOften(t.Moves))
	}
	if t.ForkOf != "" {
		notes = append(notes, "fork of "+t.ForkOf)
	}
	return strings.Join(notes, ", ")
}

func howOften(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprint(n, " times")
}

// showSandbox prints how a task was saved, paused, moved or forked.
func showSandbox(s cli.Sheet, t *api.Task, now time.Time) {
	if p := t.Paused; p != nil {
		s.Line("Paused", cli.When(p.Since, now))
		s.Line("Reason", hint.WithoutFields(p.Reason))
		s.Line("Files saved", cli.When(p.SavedAt, now))
		s.Line("Expires", deadlineText(p.Expires, now))
	} else if !t.SavedAt.IsZero() {
		s.Line("Files saved", cli.When(t.SavedAt, now))
	}
	if t.Spec.SaveEvery > 0 {
		s.Line("Saved every", t.Spec.SaveEvery.String())
	}
	s.Line("Last save failed", t.SaveError)
	if r := t.Rollback; r != nil && r.FilesKept {
		s.Line("Processes ended", cli.When(r.At, now))
		s.Line("Ended because", r.Reason)
	} else if r != nil {
		s.Line("Container lost", cli.When(r.At, now))
		s.Line("Lost because", r.Reason)
		s.Line("Went back to", cli.When(r.To, now))
	}
	s.Line("Not saved because", t.PauseError)
	if t.Moves > 0 {
		s.Line("Moved", howOften(t.Moves)+"; a move keeps the files and ends the processes")
	}
	s.Line("Fork of", t.ForkOf)
}

// sayIfPaused explains why a command that waits for the end of a task may wait for weeks.
// It returns the lease of the task, or 0 if that is unknown.
func sayIfPaused(ctx context.Context, console *cli.Console, client *api.Client, id string) time.Duration {
	t, err := client.Get(ctx, id)
	if err != nil {
		return 0 // the next request reports the error
	}
	if t.Paused != nil && !t.PausedUnasked() { // Otherwise the wait ends at once.
		sayPaused(console, t)
	}
	return time.Duration(t.Spec.Lease)
}

// sayPaused says how long the files of a paused sandbox stay, and what its owner can do.
func sayPaused(console *cli.Console, t *api.Task) {
	console.Say("task %s is paused, and expires in %s; `ecsctl resume` continues it, and `ecsctl kill` ends it",
		cli.Cell(t.ID), timeLeft(t.Paused.Expires, time.Now()))
}
