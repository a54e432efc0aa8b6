// Package route has what the resources of the HTTP API share: the declaration of a route, the request with its caller,
// parameters and body, problems, audit records, and the ways to submit and find a task.
//
// A handler h has one way to do each of these things with its request r:
//
//   - read a query parameter: r.Query.Get, or a method that validates it, such as r.Limit, r.Bool or r.Wait
//   - read the body: Parse, or r.OpenBody for a stream
//   - find a task that the caller may see: h.State.FindTask, or h.State.FindOwnTask if operators are excluded
//   - read the state: h.State.Snapshot. Call h.State.Sync first if callers must see what they have just changed. The
//     route then fails without a leader.
//   - wait for a task: h.State.AwaitTask
//   - submit a task or a batch: h.Submitter.Submit
//   - call into a sandbox, or pause or resume it: h.Sandboxes
//   - make another change to the state: h.Change
//   - respond: WriteJSON
//   - refuse the request: return Refusal or BadParameter
//
// If a resource needs more than Env, add that to Services in control/api/api.go, and set it in control/server.go.
package route

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/cluster/settings"
	"ecs/control/limit"
	"ecs/control/sandbox"
	"ecs/control/state"
	"ecs/internal/access"
)

// Handler serves one route. The router answers with the error that it returns. Once it has begun its
// answer, it must return nil or panic with http.ErrAbortHandler.
type Handler func(w http.ResponseWriter, r *Request) error

// Route declares everything about one route. Method, Path, Role and Handle are required.
type Route struct {
	Method string      // may be AnyMethod
	Path   string      // a pattern of httprouter; the handler reads its parameters with PathValue
	Role   access.Role // the lowest role that may call it, or Anybody
	Handle Handler
	Name   string // the route's name in metrics and audit records; empty: Path
	Audit  AuditPolicy
	Body   BodyLimit
	// Query names the parameters of the query, with spaces between them. A name that ends with "..." may be repeated.
	// Other parameters are refused, so that a misspelt one is not ignored. AnyQuery turns this check off.
	Query string
	// NoHead is for a GET that has an effect, or whose answer has no known end. Any other GET also answers HEAD.
	NoHead bool
	// Frees marks a call that ends other calls. It is served even if its key has too many requests in progress.
	Frees bool
}

// Special values of the fields of a Route.
const (
	AnyMethod             = "*"
	AnyQuery              = "*"
	Anybody   access.Role = "anybody" // the route needs no key
)

// Protocol is a group of routes that share the form of their credentials and of their errors.
type Protocol struct {
	// Owns reports whether a request belongs to the protocol, even if none of the routes matches it.
	Owns func(*http.Request) bool
	// Identify checks the credentials of a request. It returns the zero value for a caller who needs none.
	Identify func(*Request) (access.Principal, error)
	// Count, if it is set, counts a request against limits of the protocol instead of those of its key. The memory and the
	// connection of the request are charged to account. Unless there is an error, end is called when the request is done.
	Count func(*Request) (account string, end func(), err error)
	// Refuse answers a request with an error.
	Refuse func(http.ResponseWriter, *Request, error)
	Routes []Route
	// Unknown serves the requests that match no route. It needs no Method, Path or Role.
	Unknown Route
}

// Env holds the parts of the control node that all resources share.
type Env struct {
	State *View
	// Change commits a command, and waits until this node has applied it. The parameter what is the prefix of its errors.
	Change    func(ctx context.Context, c state.Command, what string) error
	Policy    func() *settings.Policy
	Submitter *Submitter
	Sandboxes *sandbox.Service
	Secrets   *Secrets
	Problems  *Problems
	Audit     *Auditor
	Memory    *limit.Budget // for the answers that are being sent
	Now       func() time.Time
	Log       *slog.Logger
}
