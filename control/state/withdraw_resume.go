package state

import (
	"slices"

	"ecs/internal/task"
)

// maxResumeTickets limits task.Task.ResumeTickets. A resume with more callers can no longer be withdrawn.
const maxResumeTickets = 64

// WithdrawResume takes back the ResumeSandbox with the same ticket. If no other caller has asked for the resume, and
// the sandbox still waits for a node, it is paused again. Any other task stays as it is.
type WithdrawResume struct {
	Task   task.ID
	Ticket uint64
}

func (cmd WithdrawResume) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	if t == nil || !t.IsResuming() || !slices.Contains(t.ResumeTickets, cmd.Ticket) {
		return Outcome{Task: t, Existed: true}
	}
	next := *t
	next.ResumeTickets = nil
	for _, ticket := range t.ResumeTickets {
		if ticket != cmd.Ticket {
			next.ResumeTickets = append(next.ResumeTickets, ticket)
		}
	}
	c.put(t, &next)
	if len(next.ResumeTickets) > 0 {
		return Outcome{Task: &next}
	}
	return c.pauseAgain(&next)
}

// join notes that one more caller wants a sandbox to run that is not paused.
func (cmd ResumeSandbox) join(c *change, t *task.Task) Outcome {
	if !t.NotesResume() || slices.Contains(t.ResumeTickets, cmd.Ticket) && !t.PauseWanted {
		return Outcome{Task: t, Existed: true}
	}
	next := *t
	next.PauseWanted = false
	if cmd.Ticket == 0 || len(t.ResumeTickets) >= maxResumeTickets {
		next.ResumeTickets = nil
	} else if len(t.ResumeTickets) > 0 {
		next.ResumeTickets = append(slices.Clip(t.ResumeTickets), cmd.Ticket)
	}
	c.put(t, &next)
	return Outcome{Task: &next}
}
