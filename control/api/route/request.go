package route

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"ecs/control/limit"
	"ecs/control/limit/connlimit"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Unrouted is the Action of a request that matches no route, or is refused before its route is served.
const Unrouted = "none"

// Request is an HTTP request with what is known about it while it is served.
type Request struct {
	*http.Request
	Route   *Route
	Allowed string           // if no route matches: the methods that the path does have, as in the header Allow
	Caller  access.Principal // the zero value if the caller needs no key
	Query   url.Values
	Start   time.Time
	Secure  bool   // the request came over TLS, to this node or to a trusted proxy
	Trace   string // the W3C traceparent for everything that the request causes; may be empty
	// Span adds a completed part of the request to its trace. It is nil unless spans are exported.
	Span func(name string, from, to time.Time)
	// Pause makes the connection wait after the answer; see connection.Backpressure.
	Pause bool
	// Identified is what the protocol has learned from the credentials besides the caller, for its own handlers.
	Identified any
	// BodyMemory limits the memory of the bodies whose limit is Large.
	BodyMemory *limit.Budget

	// The other fields are reported when the request has ended. Handlers set Task and Details.
	Action  string      // the name of the route
	Task    task.ID     // the task that the request is about
	Details []slog.Attr // for the audit record
	Status  int
	Code    api.Code // the code of the error in the answer
	// Relayed says that a task decides the status, so that it is neither a refusal nor a failure of this node.
	Relayed bool

	w    http.ResponseWriter
	body *Body // nil until it is opened
}

// NewRequest returns the Request for r, which has arrived at start and is answered through w.
func NewRequest(w http.ResponseWriter, r *http.Request, start time.Time) *Request {
	return &Request{Request: r, Start: start, Action: Unrouted, w: w}
}

// Address returns the client's network. All clients in one network share the per-address limits.
func (r *Request) Address() string { return connlimit.Network(r.RemoteAddr) }

// IsOperator reports whether the caller may see and stop the tasks of other keys.
func (r *Request) IsOperator() bool { return r.Caller.Role.May(access.Operate) }

// MayRun reports whether the caller may run and change tasks, and not only look at them.
func (r *Request) MayRun() bool { return r.Caller.Role.May(access.Run) }

// NeedRole refuses a caller who lacks a role.
func (r *Request) NeedRole(role access.Role) error {
	if r.Caller.Role.May(role) {
		return nil
	}
	detail := fmt.Sprintf("the key has the role %s; this request needs the role %s", r.Caller.Role, role)
	return Refusal(api.CodeForbidden, detail)
}

// ListedOwner returns the owner whose items a list shows. An empty owner means the caller, and only operators may name
// another owner. The parameter what names the items in the error message, for example "tasks".
func (r *Request) ListedOwner(owner, what string) (string, error) {
	own := r.Caller.Owner
	if owner != "" && owner != own && !r.IsOperator() {
		return "", Refusal(api.CodeForbidden, fmt.Sprintf("listing the %s of other keys needs the role %s", what, access.Operate))
	}
	return cmp.Or(owner, own), nil
}

// CancelReason says who cancels t, which may also be the template of a batch.
func (r *Request) CancelReason(t *task.Task) string {
	switch {
	case t.Owner != r.Caller.Owner:
		return "cancelled by an operator"
	case t.SubmittedBy != "" && t.SubmittedBy != r.Caller.Key:
		return "cancelled by the key " + r.Caller.Key + " of its team"
	}
	return "cancelled by its owner"
}

// IdempotencyKey returns the idempotency key, or "" if there is none.
func (r *Request) IdempotencyKey() (string, error) {
	values := r.Header.Values(api.HeaderIdempotencyKey)
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	switch {
	case len(values) > 1:
		return "", BadParameter(api.HeaderIdempotencyKey, "is set more than once")
	case key == "":
		return "", BadParameter(api.HeaderIdempotencyKey, "is empty")
	case len(key) > api.MaxKey:
		return "", BadParameter(api.HeaderIdempotencyKey, fmt.Sprintf("is longer than %d bytes", api.MaxKey))
	case strings.ToValidUTF8(key, "") != key || strings.ContainsFunc(key, unicode.IsControl):
		return "", BadParameter(api.HeaderIdempotencyKey, "contains control characters or invalid UTF-8")
	}
	return key, nil
}

// ParseQuery sets Query. It refuses the parameters that the route does not declare.
func (r *Request) ParseQuery() (err error) {
	if r.Query, err = url.ParseQuery(r.URL.RawQuery); r.Route.Query == AnyQuery {
		return nil
	}
	if err != nil {
		return Refusal(api.CodeBadRequest, "the query string cannot be read: "+err.Error())
	}
	var faults []api.Fault
	known := strings.Fields(r.Route.Query)
	for name, all := range r.Query {
		switch {
		case strings.HasSuffix(name, "...") || !slices.Contains(known, name) && !slices.Contains(known, name+"..."):
			faults = append(faults, api.Fault{Parameter: name, Detail: "is not a query parameter of this request"})
		case len(all) > 1 && slices.Contains(known, name):
			faults = append(faults, api.Fault{Parameter: name, Detail: "is set more than once"})
		}
	}
	if faults == nil {
		return nil
	}
	return &api.Problem{Code: api.CodeBadRequest, Detail: faults[0].Parameter + " " + faults[0].Detail, Errors: faults}
}

// Bool parses a query parameter that is true or false. If it is absent, it is false.
func (r *Request) Bool(name string) (bool, error) {
	text := r.Query.Get(name)
	if text != "" && text != "true" && text != "false" {
		return false, BadParameter(name, "must be true or false")
	}
	return text == "true", nil
}

// Limit parses ?limit, the maximum length of a list.
func (r *Request) Limit(otherwise, most int) (int, error) {
	text := r.Query.Get("limit")
	if text == "" {
		return otherwise, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, BadParameter("limit", fmt.Sprintf("must be a number between 1 and %d", most))
	}
	return n, nil
}

// Offset parses a query parameter that is a position in a stream.
func (r *Request) Offset(name string, otherwise int64) (int64, error) {
	if !r.Query.Has(name) {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(r.Query.Get(name), 10, 62)
	if err != nil || n < 0 {
		return 0, BadParameter(name, "must be a whole number and not negative")
	}
	return n, nil
}

// Wait parses ?wait. It returns 0 if it is absent.
func (r *Request) Wait() (time.Duration, error) {
	if !r.Query.Has("wait") {
		return 0, nil
	}
	text := r.Query.Get("wait")
	if text == "" {
		return api.DefaultWait, nil
	}
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, BadParameter("wait", err.Error())
	}
	if d <= 0 || d > api.MaxWait {
		return 0, BadParameter("wait", fmt.Sprintf("must be more than 0 and at most %s", api.Duration(api.MaxWait)))
	}
	return d, nil
}

// MaxInline parses ?max_inline.
func (r *Request) MaxInline(otherwise int64) (int64, error) {
	text := r.Query.Get("max_inline")
	if text == "" {
		return otherwise, nil
	}
	n, err := api.ParseSize(text)
	if err != nil {
		return 0, BadParameter("max_inline", err.Error())
	}
	if n < 0 || n > api.MaxInline {
		return 0, BadParameter("max_inline", fmt.Sprintf("must be between 0 and %s", api.Size(api.MaxInline)))
	}
	return n, nil
}

// ID returns a query parameter that must be empty or satisfy ValidID.
func (r *Request) ID(name string) (string, error) {
	id := r.Query.Get(name)
	if id != "" && !ValidID(id) {
		return "", BadParameter(name, fmt.Sprintf("must be at most %d letters, digits, '.', '_' and '-'", maxID))
	}
	return id, nil
}

const maxID = 64

// ValidID reports whether an id that a client has chosen is safe in headers, logs and the replicated state.
func ValidID(id string) bool {
	return id != "" && len(id) <= maxID && strings.Trim(id, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") == ""
}

// RandomHex returns 128 random bits in hex.
func RandomHex() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never returns an error, see crypto/rand
	return hex.EncodeToString(b)
}
