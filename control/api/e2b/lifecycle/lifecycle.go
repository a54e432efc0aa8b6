// Package lifecycle serves E2B's calls that create, list, pause, fork and kill sandboxes. Package control/sandbox does the work.
package lifecycle

import (
	"cmp"
	"maps"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"ecs/control/api/e2b"
	"ecs/control/api/e2b/templates"
	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/intake"
	"ecs/internal/task"
	"ecs/internal/text"
)

// Resource serves the calls.
type Resource struct {
	*e2b.Env
	Tasks intake.Changer
	Meter Meter

	measuring singleflight.Group // calls for one sandbox share a measurement, so that a flood does not reach its agent
}

// Protocol returns the routes of the service.
func (h *Resource) Protocol() route.Protocol {
	routes := []route.Route{{Method: "GET", Path: "/snapshots", Handle: h.listSnapshots}}
	for _, all := range []string{"/sandboxes", "/v2/sandboxes"} { // newer clients put /v2 before the paths
		routes = append(routes, []route.Route{
			{Method: "POST", Path: all, Handle: h.create},
			{Method: "GET", Path: all, Handle: h.list},
			{Method: "GET", Path: all + "/:id", Handle: h.get},
			{Method: "DELETE", Path: all + "/:id", Handle: h.kill, Frees: true},
			{Method: "POST", Path: all + "/:id/connect", Handle: h.connect},
			{Method: "POST", Path: all + "/:id/timeout", Handle: h.setTimeout},
			{Method: "POST", Path: all + "/:id/pause", Handle: h.pause},
			{Method: "POST", Path: all + "/:id/resume", Handle: h.resume},
			{Method: "POST", Path: all + "/:id/fork", Handle: h.fork},
			{Method: "POST", Path: all + "/:id/snapshots", Handle: h.createSnapshot},
			{Method: "GET", Path: all + "/:id/metrics", Handle: h.metrics},
			{Method: "PUT", Path: all + "/:id/network", Handle: h.updateNetwork},
			{Method: "GET", Path: all + "/:id/logs", Handle: h.logs},
		}...)
	}
	return h.NewProtocol(e2b.IsLifecycle, routes)
}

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
	VolumeMounts []volumeMount     `json:"volumeMounts,omitempty"`
	State        string            `json:"state"`
	Lifecycle    lifecycle         `json:"lifecycle"`
	ClientID     string            `json:"clientID"` // clients require it, but do not use it
	EnvdVersion  string            `json:"envdVersion"`
	Token        string            `json:"envdAccessToken,omitempty"`
	TrafficToken string            `json:"trafficAccessToken,omitempty"`
	// Domain is the domain in the URLs of the sandbox's ports. It also keeps a client without E2B_SANDBOX_URL from sending the token to E2B's
	// domain.
	Domain string `json:"domain"`
}

// The states of a sandbox. One that is moving or resuming counts as running.
const stateRunning, statePaused = "running", "paused"

type lifecycle struct {
	OnTimeout  string `json:"onTimeout"`
	AutoResume bool   `json:"autoResume"`
}

func (h *Resource) describe(r *route.Request, t *task.Task) Sandbox {
	s := Sandbox{ID: string(t.ID), Template: templates.ID(t.Spec.Image), StartedAt: t.SubmittedAt,
		EndAt: t.Deadline(), Metadata: h.metadata(t),
		CPUs: (t.Spec.Resources.MilliCPULimit + 999) / 1000, MemoryMB: t.Spec.Resources.Memory >> 20, DiskMB: t.Spec.Resources.Disk >> 20,
		Internet: t.Spec.Network == task.NetworkEgress || len(t.Spec.AllowHosts) > 0,
		State:    stateRunning, ClientID: "ecs", EnvdVersion: e2b.EnvdVersion, Domain: h.domain(r)}
	if t.Spec.Image == h.Policy().E2B.Image {
		s.Template = templates.Base
	} else if t.Spec.Image == h.Policy().E2B.CodeImage {
		s.Template = templates.Code
	}
	for _, mount := range t.Spec.Datasets {
		s.VolumeMounts = append(s.VolumeMounts, volumeMount(mount))
	}
	s.Lifecycle = lifecycle{OnTimeout: "kill", AutoResume: t.Spec.AutoResume}
	if t.Spec.PauseAtDeadline {
		s.Lifecycle.OnTimeout = "pause"
	}
	if t.Paused != nil {
		s.State, s.EndAt = statePaused, t.Expires()
	} else if t.IsResuming() {
		s.EndAt = h.Now().Add(t.ResumeFor)
	}
	return s
}

// metadataSaveError is the entry of a sandbox's metadata that says why its saves fail. E2B's SDKs show no other field
// that could tell their users, unless it changes the result of a command.
const metadataSaveError = "ecs_save_error"

func (h *Resource) metadata(t *task.Task) map[string]string {
	if t.SaveWarning(h.Now()) == "" {
		return t.Spec.Labels
	}
	// The value is cut to the limit for metadata, because callers may pass all of it to a new sandbox.
	const most = 256
	failure := text.Line(cmp.Or(t.SaveError, t.PauseError), text.Escaped)
	all := map[string]string{metadataSaveError: strings.ToValidUTF8(failure[:min(len(failure), most)], "")}
	maps.Copy(all, t.Spec.Labels)
	return all
}

// domain returns the domain for port URLs, or the API's host if the cluster has no such domain that this caller can reach. A subdomain of
// localhost would send a remote caller's tokens to whatever listens on the caller's machine.
func (h *Resource) domain(r *route.Request) string {
	if domain := h.Policy().Ports.Domain; domain.Reaches(r.Host) {
		return domain.For(r.Host)
	}
	return cmp.Or(r.Host, "ecs.invalid")
}

func (h *Resource) describeWithToken(r *route.Request, t *task.Task) (s Sandbox, err error) {
	s = h.describe(r, t)
	terms := e2b.NewTerms(h.State.Snapshot(), r.Caller, t, h.Now())
	if s.Token, err = h.Tokens.Issue(r.Caller, terms.AccessTo(s.ID)); err != nil {
		return Sandbox{}, err
	}
	s.Network = describeNetwork(&t.Spec, h.Policy().Ports.AllowPublic)
	s.TrafficToken, err = porttoken.Signer(h.Tokens).Issue(r.Caller, porttoken.ScopeOf(t, 0), time.Time{})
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
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	return h.answer(w, r, http.StatusOK, t)
}

func (h *Resource) kill(w http.ResponseWriter, r *route.Request) error {
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err == nil {
		_, err = h.Tasks.Stop(r.Context(), t.ID, t.Owner, task.Cancelled, r.CancelReason(t), task.NoGrace)
	}
	return route.NoContent(w, err)
}
