// Package metadata is a fake of the metadata server of a Compute Engine instance. It
// answers as https://cloud.google.com/compute/docs/metadata describes, for the values that
// ECS and Google's client library read. Processes find it through GCE_METADATA_HOST.
package metadata

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Instance is what the metadata server says of its instance.
type Instance struct {
	Project       string // its id, such as "my-project"
	ProjectNumber int64
	ID            uint64
	Name          string
	Zone          string // such as "europe-west1-b"
	MachineType   string // such as "e2-standard-2"
	Created       time.Time
	Tags          []string
	Attributes    map[string]string // the items of the instance's metadata
	Account       string            // the email address of its service account; empty: it has none
	Address       string            // the internal IPv4 address
	Network       string            // its name
	Spot          bool
}

// Server is the metadata server of one instance.
type Server struct {
	keys *Keys

	mu          sync.Mutex
	instance    Instance
	preempted   bool
	maintenance string
	forwarded   []string
	changed     chan struct{} // closed at the next change
}

// New returns the metadata server of an instance, whose identity tokens are signed with
// these keys.
func New(instance Instance, keys *Keys) *Server {
	instance.Attributes = maps.Clone(instance.Attributes)
	return &Server{keys: keys, instance: instance, maintenance: "NONE", changed: make(chan struct{})}
}

// SetAttributes replaces the items of the instance's metadata.
func (s *Server) SetAttributes(items map[string]string) {
	s.change(func() { s.instance.Attributes = maps.Clone(items) })
}

// Preempt gives notice that the instance is about to be preempted: `preempted` becomes TRUE.
func (s *Server) Preempt() { s.change(func() { s.preempted = true }) }

// SetMaintenance changes `maintenance-event`, which is NONE, MIGRATE_ON_HOST_MAINTENANCE or
// TERMINATE_ON_HOST_MAINTENANCE.
func (s *Server) SetMaintenance(event string) { s.change(func() { s.maintenance = event }) }

// SetForwarded changes the addresses of the load balancers that the instance is behind:
// `network-interfaces/0/forwarded-ips`.
func (s *Server) SetForwarded(addresses []string) { s.change(func() { s.forwarded = addresses }) }

func (s *Server) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
	close(s.changed)
	s.changed = make(chan struct{})
}

// ServeHTTP answers requests below /computeMetadata/v1/.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Metadata-Flavor", "Google")
	w.Header().Set("Server", "Metadata Server for VM")
	path, ok := strings.CutPrefix(r.URL.Path, "/computeMetadata/v1/")
	switch {
	case r.Header.Get("Metadata-Flavor") != "Google":
		http.Error(w, "Missing Metadata-Flavor:Google header.", http.StatusForbidden)
	case r.Header.Get("X-Forwarded-For") != "":
		http.Error(w, "Requests with the header X-Forwarded-For are refused.", http.StatusForbidden)
	case r.Method != http.MethodGet:
		http.Error(w, "Only GET is allowed.", http.StatusMethodNotAllowed)
	case !ok:
		http.NotFound(w, r)
	default:
		s.answer(w, r, path)
	}
}

func (s *Server) answer(w http.ResponseWriter, r *http.Request, path string) {
	query := r.URL.Query()
	get := func() (reply, <-chan struct{}) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return find(s.values(query), path, query.Get("recursive") == "true"), s.changed
	}
	found, changed := get()
	if query.Get("wait_for_change") == "true" {
		ctx, cancel := r.Context(), func() {}
		if seconds, err := strconv.Atoi(query.Get("timeout_sec")); err == nil && seconds > 0 {
			ctx, cancel = context.WithTimeout(ctx, time.Duration(seconds)*time.Second)
		}
		defer cancel()
		last := query.Get("last_etag")
		if last == "" {
			last = found.etag()
		}
		for waiting := true; waiting && found.etag() == last; {
			select {
			case <-changed:
				found, changed = get()
			case <-ctx.Done(): // at its timeout the answer is the present value
				waiting = false
			}
		}
	}
	if found.status == http.StatusMovedPermanently {
		w.Header().Set("Location", r.URL.Path+"/")
	}
	w.Header().Set("Content-Type", found.kind)
	w.Header().Set("ETag", found.etag())
	w.WriteHeader(found.status)
	_, _ = w.Write([]byte(found.body)) // the instance may have gone
}

// reply is an answer to a request.
type reply struct {
	status int
	kind   string // the media type
	body   string
}

func (r reply) etag() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s", r.status, r.body))
	return fmt.Sprintf("%x", sum[:8])
}
