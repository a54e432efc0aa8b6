package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/limit"
	"ecs/control/state"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

// e2bUploadWithin is how long an upload of E2B's clients may take.
const e2bUploadWithin = time.Hour

// e2bCluster implements e2b.Cluster. A sandbox is an idle task, and its metadata are the task's labels.
type e2bCluster struct {
	tasks     Tasks
	change    Change
	state     *stateView
	submitter *submitter
	sandboxes *sandboxes
	sessions  *sessions
	budget    *limit.Budget
	audit     *auditor
	problems  *problemWriter
	now       func() time.Time
}

// ended reports whether a task has finished, or is being stopped.
func ended(t *task.Task) bool { return t.State == task.Finished || t.StopAs != "" }

// howEnded explains a task for which ended is true.
func (c *e2bCluster) howEnded(t *task.Task) string {
	p, _ := errors.AsType[*api.Problem](c.sandboxes.notRunning(t.ID, t))
	return p.Detail
}

func (c *e2bCluster) describe(t *task.Task) e2b.Sandbox {
	s := e2b.Sandbox{ID: string(t.ID), Template: t.Spec.Image, StartedAt: t.SubmittedAt, EndAt: t.Deadline(), Metadata: t.Spec.Labels,
		CPUs: (t.Spec.Resources.MilliCPULimit + 999) / 1000, MemoryMB: t.Spec.Resources.Memory >> 20, DiskMB: t.Spec.Resources.Disk >> 20,
		Internet: t.Spec.Network == task.NetworkEgress}
	if s.Template == c.submitter.policy().E2B.Image {
		s.Template = e2b.BaseTemplate
	}
	return s
}

// find returns a sandbox of the caller that has not ended, as this node knows it.
func (c *e2bCluster) find(r *http.Request, id string) (*task.Task, error) {
	r.SetPathValue("id", id)
	t, err := c.state.findOwnTask(r)
	if errors.Is(err, &task.Error{Code: task.CodeNotFound}) || err == nil && !t.Spec.Idle {
		return nil, e2b.Gone("your key has no sandbox with this id")
	}
	if err != nil {
		return nil, err
	}
	exchangeOf(r).task = t.ID
	if ended(t) {
		return nil, e2b.Gone(c.howEnded(t))
	}
	return t, nil
}

// findCurrent is like find, but sees every change that was made before the request.
func (c *e2bCluster) findCurrent(r *http.Request, id string) (*task.Task, error) {
	if err := c.state.sync(r.Context()); err != nil {
		return nil, err
	}
	return c.find(r, id)
}

// Find implements e2b.Cluster.
func (c *e2bCluster) Find(r *http.Request, id string) (e2b.Sandbox, error) {
	t, err := c.findCurrent(r, id)
	if err != nil {
		return e2b.Sandbox{}, err
	}
	return c.describe(t), nil
}

// List implements e2b.Cluster.
func (c *e2bCluster) List(r *http.Request) (all []e2b.Sandbox, err error) {
	if err := c.state.sync(r.Context()); err != nil {
		return nil, err
	}
	owner := exchangeOf(r).owner
	for t := range c.state.Snapshot().Live() {
		if t.Owner == owner && t.Spec.Idle && t.State == task.Running && !ended(t) {
			all = append(all, c.describe(t))
		}
	}
	return all, nil
}

// SetTimeout implements e2b.Cluster.
func (c *e2bCluster) SetTimeout(r *http.Request, id string, in time.Duration, onlyLater bool) (e2b.Sandbox, error) {
	t, err := c.find(r, id)
	if err != nil {
		return e2b.Sandbox{}, err
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.Duration("in", in)}
	if onlyLater { // clients send a timeout with every connect, which must not fail near the run limit
		const margin = 5 * time.Second // for the clocks of other machines
		left := t.Spec.Timeouts.Run - margin
		if a := t.Live(); a != nil && !a.StartedAt.IsZero() {
			left -= c.now().Sub(a.StartedAt)
		}
		in = min(in, max(time.Millisecond, left))
	}
	if t, err = c.tasks.MoveDeadline(r.Context(), state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: in, OnlyLater: onlyLater}); err != nil {
		return e2b.Sandbox{}, err
	}
	return c.describe(t), nil
}

// Kill implements e2b.Cluster.
func (c *e2bCluster) Kill(r *http.Request, id string) error {
	t, err := c.findCurrent(r, id)
	if err == nil {
		_, err = c.tasks.Stop(r.Context(), t.ID, t.Owner, task.Cancelled, cancelledBy(r, t), task.NoGrace)
	}
	return err
}

// Token implements e2b.Cluster.
func (c *e2bCluster) Token(r *http.Request, id string) (string, error) {
	caller := exchangeOf(r).principal
	token, _, ok := c.sessions.accessToken(caller.Key, id)
	if !ok || !c.sessions.keys.StillValid(caller) { // the key has changed since its check
		return "", errWrongCredentials()
	}
	return token, nil
}

// Limits implements e2b.Cluster.
func (c *e2bCluster) Limits(r *http.Request, id string) (pids, memory int64, err error) {
	t, err := c.find(r, id)
	if err != nil {
		return 0, 0, err
	}
	return t.Spec.Resources.Pids, t.Spec.Resources.Memory, nil
}

// Enter implements e2b.Cluster.
func (c *e2bCluster) Enter(r *http.Request, id string) (sandbox.Client, error) {
	if _, err := c.find(r, id); err != nil {
		return sandbox.Client{}, err
	}
	return c.sandboxes.find(r, id)
}

// AuditCommand implements e2b.Cluster. It writes a record at once, because the answer lasts as long as the command.
func (c *e2bCluster) AuditCommand(r *http.Request, cmd sandbox.Command) {
	x := exchangeOf(r)
	x.auditAttrs = c.audit.commandAttrs(cmd)
	c.audit.started(r, x)
}

// AuditFile implements e2b.Cluster. If a request has several files, each gets a record.
func (c *e2bCluster) AuditFile(r *http.Request, at sandbox.Place) {
	x := exchangeOf(r)
	if x.auditAttrs != nil {
		c.audit.started(r, x)
	}
	x.auditAttrs = []slog.Attr{slog.String("file", at.Path[:min(len(at.Path), maxFilePath)]), slog.String("user", at.User[:min(len(at.User), maxFilePath)])}
}

// Interrupted implements e2b.Cluster.
func (c *e2bCluster) Interrupted(err error) bool {
	p, ok := errors.AsType[*api.Problem](err)
	return ok && p.Code == api.CodeUnreachable
}

// Body implements e2b.Cluster.
func (c *e2bCluster) Body(w http.ResponseWriter, r *http.Request, limit int64) (io.Reader, error) {
	if r.URL.Path == "/files" {
		return openBody(w, r, limit, e2bUploadWithin)
	}
	return openBody(w, r, limit, readTimeout)
}

// Reserve implements e2b.Cluster.
func (c *e2bCluster) Reserve(r *http.Request, bytes int64) error {
	owner := exchangeOf(r).owner
	if !c.budget.Reserve(owner, bytes) {
		return c.budget.Refusal(owner, outputMemory, "try again")
	}
	context.AfterFunc(r.Context(), func() { c.budget.Release(owner, bytes) })
	return nil
}

// Explain implements e2b.Cluster.
func (c *e2bCluster) Explain(r *http.Request, err error) *e2b.Error {
	if e2b.Enters(r) && !errors.As(err, new(*limit.Excess)) {
		err = problemOfCall(err)
	}
	p, _ := c.problems.describe(r, err)
	switch p.Code {
	case api.CodeNotRunning:
		return e2b.Gone(p.Detail)
	case api.CodeNoExec: // its status would mean that a file exists
		p.Status = http.StatusInternalServerError
	}
	return &e2b.Error{Status: p.Status, Message: e2bNames.Replace(cmp.Or(p.Detail, p.Title)), RetryAfter: p.RetryAfter}
}
