package e2b

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/task"
)

// Sandbox describes a sandbox that runs or is paused. Its members are those of E2B's API.
type Sandbox struct {
	ID           string            `json:"sandboxID"`
	Template     string            `json:"templateID"`
	StartedAt    time.Time         `json:"startedAt"`
	EndAt        time.Time         `json:"endAt"`
	CPUs         int64             `json:"cpuCount"`
	MemoryMB     int64             `json:"memoryMB"`
	DiskMB       int64             `json:"diskSizeMB"`
	Internet     bool              `json:"allowInternetAccess"`
	Network      *networkInfo      `json:"network,omitempty"` // not in lists
	Metadata     map[string]string `json:"metadata,omitempty"`
	State        string            `json:"state"`
	Lifecycle    lifecycle         `json:"lifecycle"`
	ClientID     string            `json:"clientID"` // clients require it, but do not use it
	EnvdVersion  string            `json:"envdVersion"`
	Token        string            `json:"envdAccessToken,omitempty"`
	TrafficToken string            `json:"trafficAccessToken,omitempty"`
	// Domain is that of the ports' addresses. It also keeps a client without E2B_SANDBOX_URL from sending the token to E2B's own domain.
	Domain string `json:"domain"`
}

// The states of a sandbox. One that is moving or resuming counts as running.
const stateRunning, statePaused = "running", "paused"

type lifecycle struct {
	OnTimeout  string `json:"onTimeout"`
	AutoResume bool   `json:"autoResume"`
}

func (h *Resource) describe(r *route.Request, t *task.Task) Sandbox {
	s := Sandbox{ID: string(t.ID), Template: templateID(t.Spec.Image), StartedAt: t.SubmittedAt, EndAt: t.Deadline(), Metadata: t.Spec.Labels,
		CPUs: (t.Spec.Resources.MilliCPULimit + 999) / 1000, MemoryMB: t.Spec.Resources.Memory >> 20, DiskMB: t.Spec.Resources.Disk >> 20,
		Internet: t.Spec.Network == task.NetworkEgress || len(t.Spec.AllowHosts) > 0,
		State:    stateRunning, ClientID: "ecs", EnvdVersion: envdVersion, Domain: h.domain(r)}
	if t.Spec.Image == h.Policy().E2B.Image {
		s.Template = BaseTemplate
	} else if t.Spec.Image == h.Policy().E2B.CodeImage {
		s.Template = codeTemplate
	}
	s.Lifecycle = lifecycle{OnTimeout: "kill", AutoResume: t.Spec.AutoResume}
	if t.Spec.PauseAtDeadline {
		s.Lifecycle.OnTimeout = "pause"
	}
	if t.Paused != nil {
		s.State, s.EndAt = statePaused, t.Expires()
	} else if isResuming(t) {
		s.EndAt = h.Now().Add(t.ResumeFor)
	}
	return s
}

// domain returns the API's own host if the cluster has no domain for this caller. A name below localhost would
// send the caller's tokens to whatever listens on its own machine.
func (h *Resource) domain(r *route.Request) string {
	if domain := h.Policy().Ports.Domain; domain.Reaches(r.Host) {
		return domain.For(r.Host)
	}
	return cmp.Or(r.Host, "ecs.invalid")
}

// find returns a sandbox of the caller that has not ended, as this node knows it.
func (h *Resource) find(r *route.Request, id string) (*task.Task, error) {
	t, err := h.State.FindOwnTask(r, id)
	if errors.Is(err, &task.Error{Code: task.CodeNotFound}) || err == nil && !t.Spec.Idle {
		return nil, gone("your key has no sandbox with this id")
	}
	if err != nil {
		return nil, err
	}
	r.Task = t.ID
	if t.Ending() {
		return nil, gone(h.Dialer.NotRunning(t.ID, t).Detail)
	}
	return t, nil
}

// findCurrent is like find, but sees every change that was made before the request.
func (h *Resource) findCurrent(r *route.Request, id string) (*task.Task, error) {
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	return h.find(r, id)
}

func (h *Resource) describeWithToken(r *route.Request, t *task.Task) (s Sandbox, err error) {
	s = h.describe(r, t)
	if s.Token, err = h.Tokens.Issue(r.Caller, AccessTo(s.ID)); err != nil {
		return Sandbox{}, err
	}
	s.Network = describeNetwork(&t.Spec, h.Policy().Ports.AllowPublic)
	s.TrafficToken, err = porttoken.Signer(h.Tokens).Issue(r.Caller, porttoken.Scope{Task: s.ID}, time.Time{})
	return s, err
}

// answer sends a sandbox with its access token.
func (h *Resource) answer(w http.ResponseWriter, r *route.Request, status int, t *task.Task) error {
	s, err := h.describeWithToken(r, t)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, status, s)
}

func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	t, err := h.findCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	return h.answer(w, r, http.StatusOK, t)
}

func (h *Resource) setTimeout(w http.ResponseWriter, r *route.Request) error {
	timeout, err := parseWithTimeout(r.Body, nil)
	if err != nil {
		return err
	}
	if timeout == 0 {
		return invalid("the body needs the member timeout, in seconds")
	}
	t, err := h.find(r, r.PathValue("id"))
	if err == nil {
		_, err = h.moveDeadline(r, t, timeout, false)
	}
	return route.NoContent(w, err)
}

// moveDeadline sets a sandbox's deadline to the given duration from now. With onlyLater it only extends the deadline.
func (h *Resource) moveDeadline(r *route.Request, t *task.Task, in time.Duration, onlyLater bool) (*task.Task, error) {
	r.Details = []slog.Attr{slog.Duration("in", in)}
	if onlyLater { // clients send a timeout with every connect, so cap it at the run limit instead of failing
		const margin = 5 * time.Second // allows for clock skew between machines
		left := t.Spec.Timeouts.Run - margin
		if a := t.Live(); a != nil && !a.StartedAt.IsZero() {
			left -= h.Now().Sub(a.StartedAt)
		}
		in = min(in, max(time.Millisecond, left))
	}
	return h.Tasks.MoveDeadline(r.Context(), state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: in, OnlyLater: onlyLater})
}

func (h *Resource) kill(w http.ResponseWriter, r *route.Request) error {
	t, err := h.findCurrent(r, r.PathValue("id"))
	if err == nil {
		_, err = h.Tasks.Stop(r.Context(), t.ID, t.Owner, task.Cancelled, r.CancelReason(t), task.NoGrace)
	}
	return route.NoContent(w, err)
}
