package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/julienschmidt/httprouter"
	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// submit serves POST /v2/tasks.
func (h *Handler) submit(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	q, err := query(r, []string{"wait", "max_inline"})
	if err != nil {
		return err
	}
	wait, err := waitOf(q)
	if err != nil {
		return err
	}
	body, err := readBody(w, r, api.MaxBodyV2)
	if err != nil {
		return err
	}
	if err := h.refuseEarly(w, r); err != nil {
		return err
	}
	req, err := h.parse.v2(body)
	if err != nil {
		return err
	}
	inline, err := inlineOf(q, req.maxInline) // so that req can be freed while the caller waits
	if err != nil {
		return err
	}
	req.spec.AwaitReader = wantsAll(r)
	t, own, err := h.accept(r, req, wait > 0)
	if err != nil {
		return err
	}
	w.Header().Set("Location", "/v2/tasks/"+string(t.ID))
	if wait == 0 {
		h.json(w, r, http.StatusAccepted, withStoredOutput(h.render(t), t))
		return nil
	}
	if t, err = h.await(r.Context(), t, wait); err != nil {
		return err
	}
	if t.State != task.Finished {
		h.json(w, r, http.StatusAccepted, h.explained(r.Context(), t))
		return nil
	}
	return h.answer(w, r, t, inline, own)
}

// refuseEarly refuses a new task if there is no room for it. It comes before everything else
// that costs time, so that the service can refuse many more tasks than it can run.
func (h *Handler) refuseEarly(w http.ResponseWriter, r *http.Request) error {
	if h.cfg.Queue == nil {
		return nil
	}
	key, err := keyOf(r)
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	err = h.cfg.Queue.Refuse(x.owner, key, h.quota(x))
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeBusy {
		x.pause = h.pressure.refuse(w)
	}
	return err
}

// quota is how many tasks of the caller may wait; 0: no limit.
func (h *Handler) quota(x *exchange) int { return max(h.limiters.limitsOf(x.principal).Quota, 0) }

// accept submits the task of a request. The second value has the times on this node; it
// is nil if an earlier request had already submitted the task.
func (h *Handler) accept(r *http.Request, req request, waiting bool) (*task.Task, *nodeTimes, error) {
	key, err := keyOf(r)
	if err != nil {
		return nil, nil, err
	}
	x := exchangeOf(r)
	t := task.Task{ID: h.cfg.NewID(), CID: telemetry.CID(r.Context()), Trace: x.trace.parent, Owner: x.owner, Key: key,
		API: req.api, Repository: h.cfg.Registries.repositoryOf(req.spec.Image)}
	if x.principal.Key != x.owner {
		t.SubmittedBy = x.principal.Key
	}
	if key != "" {
		t.BodyMAC = h.cfg.Sealer.MAC(req.canonical())
	}
	committed, own, err := h.propose(r, t, req, waiting)
	if errors.Is(err, &task.Error{Code: task.CodeForbidden}) {
		// This node may have judged by old ceilings, or fitted the defaults to them. The request may
		// also repeat one that was accepted before the ceilings were lowered.
		if err := h.sync(r.Context()); err != nil {
			return nil, nil, err
		}
		if committed, err = h.cfg.Reader.Snapshot().Repeated(&t); committed == nil && err == nil {
			committed, own, err = h.propose(r, t, req, waiting)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	x.task = committed.ID
	h.pressure.accept()
	if waiting {
		h.audit.started(r, x)
	}
	return committed, own, nil
}

// propose gives t the spec of the request and submits it, unless the ceilings that this node
// knows forbid it. Its results are those of accept.
func (h *Handler) propose(r *http.Request, t task.Task, req request, waiting bool) (*task.Task, *nodeTimes, error) {
	x, sn := exchangeOf(r), h.cfg.Reader.Snapshot()
	ceilings := sn.CeilingsOf(t.Owner)
	fitDefaults(&req.spec, req.api, ceilings)
	t.Spec = req.spec.WithDefaults(req.api, waiting)
	x.auditAttrs = h.audit.taskAttrs(&t.Spec)
	if err := permit(h.cfg.Registries, ceilings, &t); err != nil {
		return nil, nil, err
	}
	if sn.LogVersion() >= 5 { // earlier ones would lose it
		t.Spec.HideInput(&req.secrets)
	}
	if err := h.seal(&t, req.secrets); err != nil {
		return nil, nil, err
	}
	proposed := h.cfg.Now()
	t.Timings.Accepted = proposed.Sub(x.start)
	committed, existed, err := h.cfg.Tasks.Submit(r.Context(), &t, h.quota(x))
	if err != nil || existed {
		return committed, nil, err
	}
	now := h.cfg.Now()
	x.trace.part("committed", proposed, now)
	return committed, &nodeTimes{start: x.start, committed: now.Sub(proposed)}, nil
}

// seal encrypts the secrets of a task, with its input and files: the log and snapshots keep
// entries for some time after the task has been deleted. Only control nodes can decrypt them,
// for the agent that runs the task.
func (h *Handler) seal(t *task.Task, secrets task.Secrets) error {
	if secrets.Auth == nil && len(secrets.Env)+len(secrets.Stdin)+len(secrets.Files)+len(secrets.FilesTar) == 0 {
		return nil
	}
	plain, err := proto.Marshal(wire.FromSecrets(&secrets))
	if err != nil {
		return fmt.Errorf("encode secrets of task %s: %w", t.ID, err)
	}
	if t.Spec.Secrets, err = h.cfg.Sealer.Seal(plain, []byte(t.ID)); err != nil {
		return fmt.Errorf("seal secrets of task %s: %w", t.ID, err)
	}
	t.Spec.HasAuth = secrets.Auth != nil
	for _, e := range secrets.Env {
		name, _, _ := strings.Cut(e, "=")
		t.Spec.SecretEnvNames = append(t.Spec.SecretEnvNames, name)
	}
	return nil
}

// await waits until the task has finished, until limit has elapsed, or until this node
// shuts down, and returns its current state. Callers then continue to wait on another
// node. With limit 0 it waits for the end of the task, even if the node shuts down. If
// the caller disconnects, the task continues.
func (h *Handler) await(ctx context.Context, t *task.Task, limit time.Duration) (*task.Task, error) {
	var over <-chan time.Time
	var stopping <-chan struct{}
	if limit > 0 {
		stopping = h.attached.closing
		timer := time.NewTimer(limit)
		defer timer.Stop()
		over = timer.C
	}
	there := false
	for t.State != task.Finished {
		now, changed := h.cfg.Reader.Snapshot().WatchTask(t.ID)
		if now == nil && there {
			return nil, errNotFound() // it has finished and was deleted in the meantime
		}
		if now == nil && h.cfg.Reader.CatchUp(ctx, state.AcceptedAt(t)) == nil {
			there = true // the task was committed, but this node had not applied it yet
			continue
		}
		if now != nil {
			t = now
			if t.State == task.Finished {
				break
			}
		}
		select {
		case <-changed:
		case <-over:
			return t, nil
		case <-stopping:
			return t, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return t, nil
}

// explainTimeout limits how long an answer waits for the leader's explanation.
const explainTimeout = time.Second

// explained returns a task as the API shows it, with the reason if it is pending.
func (h *Handler) explained(ctx context.Context, t *task.Task) api.Task {
	v := withStoredOutput(h.render(t), t)
	if t.State != task.Pending {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	because, position, err := h.cfg.Explainer.Explain(ctx, t.ID)
	if err != nil {
		h.cfg.Log.DebugContext(ctx, "no explanation", "task", t.ID, "err", err)
		return v
	}
	v.WaitingBecause, v.QueuePosition = because, position
	return v
}

// waitOf parses ?wait. It returns 0 if it is absent.
func waitOf(q map[string][]string) (time.Duration, error) {
	if _, asked := q["wait"]; !asked {
		return 0, nil
	}
	text := first(q, "wait")
	if text == "" {
		return api.DefaultWait, nil
	}
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, badParameter("wait", err.Error())
	}
	if d <= 0 || d > api.MaxWait {
		return 0, badParameter("wait", fmt.Sprintf("must be more than 0 and at most %s", api.Duration(api.MaxWait)))
	}
	return d, nil
}

// inlineOf parses ?max_inline.
func inlineOf(q map[string][]string, otherwise int64) (int64, error) {
	text := first(q, "max_inline")
	if text == "" {
		return otherwise, nil
	}
	n, err := api.ParseSize(text)
	if err != nil {
		return 0, badParameter("max_inline", err.Error())
	}
	if n < 0 || n > api.MaxInline {
		return 0, badParameter("max_inline", fmt.Sprintf("must be between 0 and %s", api.Size(api.MaxInline)))
	}
	return n, nil
}

// keyOf returns the idempotency key, or "" if there is none.
func keyOf(r *http.Request) (string, error) {
	values := r.Header.Values(api.HeaderIdempotencyKey)
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	switch {
	case len(values) > 1:
		return "", badParameter(api.HeaderIdempotencyKey, "is set more than once")
	case key == "":
		return "", badParameter(api.HeaderIdempotencyKey, "is empty")
	case len(key) > api.MaxKey:
		return "", badParameter(api.HeaderIdempotencyKey, fmt.Sprintf("is longer than %d bytes", api.MaxKey))
	case strings.ToValidUTF8(key, "") != key || strings.ContainsFunc(key, unicode.IsControl):
		return "", badParameter(api.HeaderIdempotencyKey, "contains control characters or invalid UTF-8")
	}
	return key, nil
}
