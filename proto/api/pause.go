package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// StatePaused is what Task.Status returns for a paused sandbox, and selects such tasks in a list. Their State is
// StatePending, because earlier clients know only four states.
const StatePaused = "paused"

// The values of TaskRequest.OnDeadline.
const (
	OnDeadlineEnd   = "end"
	OnDeadlinePause = "pause"
)

// The values of Pause.Cause.
const (
	PauseRequested    = "request"
	PauseDeadline     = "deadline"
	PauseIdle         = "idle" // it was not used for Timeouts.Idle
	PauseLost         = "lost" // its container has ended, and the changes since SavedAt are gone
	PauseResumeFailed = "resume_failed"
)

// MaxForks is how many copies of a sandbox one request can start.
const MaxForks = 100

// NameLabel is the label by which ecsctl finds a task. A fork does not inherit it.
const NameLabel = "name"

// Pause describes a paused sandbox, which has files but no processes.
type Pause struct {
	Since   time.Time `json:"since"`
	Expires time.Time `json:"expires"`  // the task ends then, and its files are deleted
	SavedAt time.Time `json:"saved_at"` // of the files with which it resumes
	Cause   string    `json:"cause"`
	Reason  string    `json:"reason"`
	// Unasked means that no caller has asked for this pause, not even with TaskRequest.OnDeadline. Client.Wait ends
	// at such a pause.
	Unasked bool `json:"unasked,omitempty"`
}

// Rollback describes the last time that a sandbox lost its container, and went back to saved files. The first command, file call,
// commit or fork afterwards fails with CodeRolledBack, or with CodePaused if it needs a resume. A move or an automatic
// pause is a rollback too, if it ends processes of the user and the sandbox continues without a call of Resume.
type Rollback struct {
	At       time.Time `json:"at"`
	To       time.Time `json:"to"`       // later changes may be lost
	Reported bool      `json:"reported"` // that call has been made
	// Reason says why the container has ended, and why saves had failed. It may be empty.
	Reason string `json:"reason,omitempty"`
	// FilesKept is true after a move or an automatic pause, in which only processes were lost.
	FilesKept bool `json:"files_kept,omitempty"`
}

// AcknowledgeRollback keeps the next call from failing with CodeRolledBack. It is for callers that have seen Task.Rollback.
func (s *Sandbox) AcknowledgeRollback(ctx context.Context, r *Rollback) error {
	if r == nil || r.Reported {
		return nil
	}
	_, err := s.Stat(ctx, "/")
	if errors.Is(err, &Problem{Code: CodeRolledBack}) || errors.Is(err, &Problem{Code: CodePaused}) {
		return nil
	}
	return err
}

// Status returns the task's State, or StatePaused.
func (t *Task) Status() string {
	if t.Paused != nil {
		return StatePaused
	}
	return t.State
}

// PausedUnasked reports whether the task is paused with Pause.Unasked.
func (t *Task) PausedUnasked() bool { return t.Paused != nil && t.Paused.Unasked }

// errPausedUnasked ends the wait for a sandbox that would otherwise last until its files expire.
func errPausedUnasked(t *Task) error {
	detail := fmt.Sprintf("%s; its files are kept until %s, and `ecsctl resume %s` starts it from them",
		t.Paused.Reason, t.Paused.Expires.UTC().Format(time.RFC3339), t.ID)
	return &Problem{Code: CodePaused, Status: http.StatusConflict, Title: "The sandbox is paused", Task: t.ID, Detail: detail}
}

// LastAttempt returns the number of the latest attempt, or 0 if there is none. A sandbox lists only its last Attempts.
func (t *Task) LastAttempt() int {
	if len(t.Attempts) == 0 {
		return 0
	}
	return t.Attempts[len(t.Attempts)-1].Number
}

// ResumeRequest is the body of POST /v2/tasks/{id}/resume.
type ResumeRequest struct {
	// DeadlineIn is the time from the new start until the deadline. The default is the task's Timeouts.Total.
	DeadlineIn Duration `json:"deadline_in,omitzero"`
}

// ForkRequest is the body of POST /v2/tasks/{id}/fork.
type ForkRequest struct {
	Count      int      `json:"count,omitzero"`       // 1 (the default) to MaxForks
	DeadlineIn Duration `json:"deadline_in,omitzero"` // the Timeouts.Total of the copies; the default is the original's
}

// Forks is the answer to a ForkRequest.
type Forks struct {
	Tasks []Task `json:"tasks"`
	// Refused says why there are fewer tasks than were requested.
	Refused *Problem `json:"refused,omitempty"`
}

// pauseCalls tells Sandbox.Close what has become of the calls of Pause since the last Resume.
type pauseCalls struct {
	succeeded atomic.Bool
	unsettled atomic.Bool // The last call is in progress, or has failed.
}

func (p *pauseCalls) forget() {
	p.succeeded.Store(false)
	p.unsettled.Store(false)
}

// canNeverPause reports whether an error of Pause means that there are no files to keep.
func canNeverPause(err error) bool {
	p, ok := errors.AsType[*Problem](err)
	return ok && (p.Code == CodeNoStore || p.Code == CodeNotIdle || p.Code == CodeNotFound)
}

// Pause saves the files of an idle task and ends its processes. The task then holds no CPU or memory until Resume. If the
// files cannot be saved, the task keeps running. Pausing a paused task changes nothing.
func (s *Sandbox) Pause(ctx context.Context) (*Task, error) {
	s.pauses.unsettled.Store(true)
	t, err := fetchOrNil[Task](ctx, s, call{method: http.MethodPost, path: "/pause", wait: commitWithin})
	if err == nil {
		s.pauses.succeeded.Store(true)
	}
	s.pauses.unsettled.Store(err != nil && !canNeverPause(err))
	return t, err
}

// Resume starts a paused sandbox from its files, and waits until it runs. Its deadline is deadlineIn after that, or its
// Timeouts.Total if deadlineIn is 0. The deadline of a sandbox that runs already can only become later. If the sandbox
// cannot be started, it stays paused, and the error has CodePaused or CodeForbidden. Resume also waits for the start
// command of the sandbox's template. If that fails, the sandbox is paused again, and the error has CodeStartCommand.
func (s *Sandbox) Resume(ctx context.Context, deadlineIn time.Duration) (*Task, error) {
	before, err := s.client.Get(ctx, s.id)
	if err != nil {
		return nil, err
	}
	t, err := resumeAndWait(ctx, s, deadlineIn)
	if err == nil {
		err = s.awaitStartCommand(ctx, before)
	}
	if err == nil {
		s.pauses.forget()
	}
	return t, err
}

// ResumeIgnoringStart is like Resume, but does not wait for a start command. It lets you repair one that fails.
func (s *Sandbox) ResumeIgnoringStart(ctx context.Context, deadlineIn time.Duration) (*Task, error) {
	t, err := resumeAndWait(ctx, s, deadlineIn)
	if err == nil {
		s.pauses.forget()
	}
	return t, err
}

func resumeAndWait(ctx context.Context, s *Sandbox, deadlineIn time.Duration) (*Task, error) {
	const brief = time.Second
	t, err := fetchOrNil[Task](ctx, s.client, call{method: http.MethodPost, path: taskPath(s.id) + "/resume", query: waiting(brief),
		wait: brief, from: ResumeRequest{DeadlineIn: Duration(deadlineIn)}})
	if err != nil || t.State == StateRunning {
		return t, err
	}
	// The request is not repeated, because that would begin a failed resume again and again.
	err = s.onceStarted(ctx, func() (err error) {
		switch t, err = s.client.Get(ctx, s.id); {
		case err != nil || t.State == StateRunning:
			return err
		case t.Paused != nil:
			return &Problem{Code: CodePaused, Status: http.StatusConflict, Title: "The sandbox is paused", Task: s.id, Detail: t.Paused.Reason}
		case t.Finished():
			return &Problem{Code: CodeNotRunning, Status: http.StatusConflict, Title: "The task does not run any more", Task: s.id, Detail: t.Reason}
		}
		return &Problem{Code: CodeNotReady, Status: http.StatusServiceUnavailable, Title: "The task is not ready", Task: s.id, Detail: t.WaitingBecause}
	})
	return t, err
}

// Fork submits independent copies of an idle task, which have its present files and its settings, but none of its
// processes. If only some of them are accepted, it returns those together with the error. If the sandbox's template
// has a start command, Fork waits for it. A copy in which it fails is cancelled, and the error has CodeStartCommand.
func (s *Sandbox) Fork(ctx context.Context, r ForkRequest) ([]*Sandbox, error) {
	var forks Forks
	header := http.Header{HeaderIdempotencyKey: {newKey()}}
	if _, err := s.do(ctx, call{method: http.MethodPost, path: "/fork", header: header, from: r, wait: commitWithin, into: &forks}); err != nil {
		return nil, err
	}
	copies := make([]*Sandbox, len(forks.Tasks))
	for i := range copies {
		copies[i] = &Sandbox{client: s.client, id: forks.Tasks[i].ID, user: s.user, opened: true, pauses: new(pauseCalls)}
	}
	if forks.Refused != nil {
		return copies, forks.Refused
	}
	return copies, nil
}

// Move saves an idle task whose node is drained or leaving, ends its processes, and queues it for another node. It needs
// the role operate. A task that has no node stays as it is. If the files cannot be saved, the task keeps running.
func (c *Client) Move(ctx context.Context, id string) (*Task, error) {
	return fetchOrNil[Task](ctx, c, call{method: http.MethodPost, path: taskPath(id) + "/move", wait: commitWithin})
}
