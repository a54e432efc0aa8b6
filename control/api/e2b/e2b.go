// Package e2b serves the clients of E2B, a service for sandboxes. It translates their calls into
// those of a Cluster, and of the helper in a task's container. It keeps no state.
//
// E2B has two protocols, which share one address here. The lifecycle calls are JSON over HTTP, and
// carry an API key. The calls into a sandbox are Connect RPC, except for the contents of files, and
// carry the sandbox's access token. The caller of Handler checks both. docs/e2b.md lists what differs.
package e2b

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"ecs/internal/sandbox"
)

// The headers with the credentials of a request, and with the sandbox that it enters.
const (
	HeaderKey     = "X-Api-Key"
	HeaderToken   = "X-Access-Token"
	HeaderSandbox = "E2b-Sandbox-Id"
	headerPort    = "E2b-Sandbox-Port"
)

const (
	// envdPort is the port at which clients expect envd, the server inside E2B's sandboxes.
	envdPort = "49983"
	// envdVersion tells clients which features they may use. Later versions have metadata of files.
	envdVersion = "0.5.7"
	// maxBody limits every request that is not an upload.
	maxBody = 1 << 20
)

// Cluster is what the adapter needs of the control node. Each call acts for the caller of r, who
// finds only its own sandboxes. A sandbox that has ended is an error, see Gone.
type Cluster interface {
	// Create starts a sandbox, and waits until it runs.
	Create(w http.ResponseWriter, r *http.Request, spec Spec) (Sandbox, error)
	Find(r *http.Request, id string) (Sandbox, error)
	// List returns the sandboxes that run, in any order.
	List(r *http.Request) ([]Sandbox, error)
	// SetTimeout makes a sandbox end after that time from now. With onlyLater it never shortens its life.
	SetTimeout(r *http.Request, id string, in time.Duration, onlyLater bool) (Sandbox, error)
	Kill(r *http.Request, id string) error
	// Token returns the access token of a sandbox.
	Token(r *http.Request, id string) (string, error)
	// Limits returns how many processes and threads a sandbox may have, and how many bytes of memory.
	Limits(r *http.Request, id string) (pids, memory int64, err error)
	// Enter returns the client for calls into a sandbox.
	Enter(r *http.Request, id string) (sandbox.Client, error)

	// Body returns the body of r, which may have limit bytes. It fails if the client is too slow.
	Body(w http.ResponseWriter, r *http.Request, limit int64) (io.Reader, error)
	// Reserve reserves memory for an answer, until the request has ended.
	Reserve(r *http.Request, bytes int64) error
	// AuditCommand and AuditFile say what a request does, for its record in the audit log.
	AuditCommand(r *http.Request, cmd sandbox.Command)
	AuditFile(r *http.Request, at sandbox.Place)
	// Interrupted reports whether an error of a client only means that the way into its sandbox was interrupted.
	Interrupted(err error) bool
	// Explain converts an error of these methods, or of a broken stream into a sandbox.
	Explain(r *http.Request, err error) *Error
}

// Spec describes a new sandbox.
type Spec struct {
	Template string
	Timeout  time.Duration // from its start; 0: DefaultTimeout, or as much as its key may have
	Env      []string      // KEY=value
	Metadata map[string]string
	Internet *bool // nil: if its key may have it
}

// DefaultTimeout is how long a sandbox lives unless its caller says otherwise.
const DefaultTimeout = 5 * time.Minute

// Sandbox describes a sandbox that runs. Its members are those of E2B's API.
type Sandbox struct {
	ID        string            `json:"sandboxID"`
	Template  string            `json:"templateID"`
	StartedAt time.Time         `json:"startedAt"`
	EndAt     time.Time         `json:"endAt"`
	CPUs      int64             `json:"cpuCount"`
	MemoryMB  int64             `json:"memoryMB"`
	DiskMB    int64             `json:"diskSizeMB"`
	Internet  bool              `json:"allowInternetAccess"`
	Metadata  map[string]string `json:"metadata,omitempty"`
}

// lacking names the features of E2B that have paths of their own, by the first element of those.
var lacking = map[string]string{
	"templates":     "building or managing templates; use the reference of an image as the template",
	"snapshots":     "snapshots",
	"volumes":       "volumes",
	"volumecontent": "volumes",
	"secrets":       "stored secrets; pass them in envs",
}

// root returns the first element of a path, apart from a version.
func root(path string) string {
	for _, version := range []string{"/v2/", "/v3/", "/"} {
		if rest, ok := strings.CutPrefix(path, version); ok {
			first, _, _ := strings.Cut(rest, "/")
			return first
		}
	}
	return ""
}

// Owns reports whether a request belongs to E2B's API.
func Owns(r *http.Request) bool {
	first := root(r.URL.Path)
	return first == "sandboxes" || lacking[first] != "" || Enters(r)
}

// Enters reports whether a request is a call into a sandbox, and not a lifecycle call.
func Enters(r *http.Request) bool {
	return r.Header.Get(HeaderSandbox) != "" || isRPC(r) || slices.Contains([]string{"/files", "/health"}, r.URL.Path)
}

// Frees reports whether a request is one of those with which a client finds and ends its commands or a sandbox.
func Frees(r *http.Request) bool {
	return r.URL.Path == processService+"SendSignal" || r.URL.Path == processService+"List" ||
		r.Method == http.MethodDelete && root(r.URL.Path) == "sandboxes"
}

func isRPC(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, processService) || strings.HasPrefix(r.URL.Path, filesService)
}

// Handler serves E2B's API to callers that were authenticated.
type Handler struct {
	cluster           Cluster
	lifecycle, inside *http.ServeMux
}

// New returns a Handler.
func New(c Cluster) *Handler {
	h := &Handler{cluster: c, lifecycle: http.NewServeMux(), inside: http.NewServeMux()}
	for pattern, serve := range (lifecycle{c}).routes() {
		h.lifecycle.Handle(pattern, h.answering(serve))
	}
	for pattern, serve := range map[string]handle{"GET /health": h.health, "GET /files": h.download, uploadRoute: h.upload, "/": refuseCall} {
		h.inside.Handle(pattern, h.answering(serve))
	}
	h.addProcesses()
	h.addFiles()
	return h
}

// handle serves one route. It returns an error only if it has not begun its answer.
type handle func(http.ResponseWriter, *http.Request) error

func (h *Handler) answering(serve handle) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := serve(w, r); err != nil {
			h.Refuse(w, r, err)
		}
	})
}

func (h *Handler) muxOf(r *http.Request) *http.ServeMux {
	if Enters(r) {
		return h.inside
	}
	return h.lifecycle
}

// Route returns the pattern of a request's path. Callers cannot choose its text.
func (h *Handler) Route(r *http.Request) string {
	_, pattern := h.muxOf(r).Handler(r)
	if start := strings.IndexByte(pattern, '/'); start >= 0 && pattern != "/" && r.Method != http.MethodConnect {
		return pattern[start:]
	}
	return "none"
}

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if port := r.Header.Get(headerPort); port != "" && port != envdPort {
		h.Refuse(w, r, unsupported("requests to other ports of a sandbox, as the code interpreter makes them; `ecsctl forward` reaches a port"))
		return
	}
	r = r.WithContext(context.WithValue(r.Context(), requestKey{}, r))
	if r.Method+" "+r.URL.Path != uploadRoute {
		if err := h.readBody(w, r); err != nil {
			h.Refuse(w, r, err)
			return
		}
	}
	h.muxOf(r).ServeHTTP(w, r)
}

// readBody reads the whole body into memory, so that the limits on its time end before the call begins.
func (h *Handler) readBody(w http.ResponseWriter, r *http.Request) error {
	from, err := h.cluster.Body(w, r, maxBody)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(from)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return err
}

// enter returns the client for the sandbox that a request names.
func (h *Handler) enter(r *http.Request) (sandbox.Client, error) {
	return h.cluster.Enter(r, r.Header.Get(HeaderSandbox))
}

// health says whether a sandbox runs. It makes a call, because the cluster may not know yet that a machine is lost.
func (h *Handler) health(w http.ResponseWriter, r *http.Request) error {
	client, err := h.enter(r)
	if err != nil {
		return err
	}
	if _, err := client.List(r.Context()); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func refuseCall(_ http.ResponseWriter, r *http.Request) error {
	if strings.Contains(r.URL.Path, "Watch") {
		return unsupported("watching directories; list the directory repeatedly instead")
	}
	return unsupported("this call into a sandbox")
}
