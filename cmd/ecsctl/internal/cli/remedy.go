package cli

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"ecs/proto/api"
)

// These hints tell the user which command lists the existing names.
const (
	ListsTasks   = "`ecsctl tasks ls` lists them"
	ListsBatches = "`ecsctl batch ls` lists them"
	ListsNodes   = "`ecsctl nodes ls` lists them, without control nodes"
	ListsMembers = "`ecsctl cluster status` lists them, and `ecsctl nodes ls` also lists lost agents"
	ListsKeys    = "`ecsctl keys ls` lists them"
	ListsTokens  = "`ecsctl ca tokens` lists them"
)

// unknownName is an error about a name that does not exist.
type unknownName struct {
	error
	lists string // where to find the existing names
}

func (u *unknownName) Unwrap() error { return u.error }

// UnknownName marks err as an error about a name that does not exist. The second argument is a hint, such as ListsTasks, that is printed
// after the message and says where to find the existing names.
func UnknownName(err error, lists string) error { return &unknownName{err, lists} }

// IsUnknownRoute reports whether the cluster has answered that it has no route for a request.
func IsUnknownRoute(err error) bool {
	p, ok := errors.AsType[*api.Problem](err)
	return ok && p.Code == api.CodeNotFound && strings.HasPrefix(p.Detail, "there is no such path")
}

// IsUnknownMember reports whether the cluster has refused a JSON member of a request because the cluster is too old to know it.
func IsUnknownMember(f api.Fault) bool { return strings.HasPrefix(f.Detail, "is not a known member") }

// WithListHint is UnknownName if the cluster answered "not found" and err has no hint yet. Otherwise it returns err.
// The cluster's own answer has no such hint, because other programs than ecsctl read it too.
// If the cluster does not know the route, it is probably older than this program, and no list would help.
func WithListHint(err error, lists string) error {
	if IsUnknownRoute(err) {
		return fmt.Errorf("the cluster does not know this request. Unless a name is empty or contains a slash, the cluster is too old for this command and has to be upgraded: %w", err)
	}
	hasHint := errors.As(err, new(*unknownName))
	if !hasHint && errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return UnknownName(err, lists)
	}
	return err
}

// Remedy is like the function Remedy, but names the context if its cluster does not answer or refuses a login's
// credential.
func (t *Target) Remedy(err error) string {
	if t.renewal != nil && errors.Is(err, &api.Problem{Code: api.CodeUnauthorized}) {
		return t.renewal.remedy()
	}
	var dial *net.OpError
	if len(t.context.Endpoints) == 0 || !errors.As(err, &dial) || dial.Op != "dial" {
		return Remedy(err)
	}
	advice := "`ecsctl context ls` lists others, and `ecsctl context use NAME` chooses one"
	if t.context.Dir != "" {
		advice = "`ecsctl dev status --dir " + shellescape.Quote(t.context.Dir) + "` shows its state; " + advice
	}
	return "\n(this is the cluster of the context " + t.contextName + ": " + advice + ")"
}

// Remedy returns advice on what the user can do about an error. For joined errors, each piece of advice appears only once.
func Remedy(err error) string {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return remedyOfOne(err)
	}
	advice := ""
	for _, one := range joined.Unwrap() {
		if what := Remedy(one); !strings.Contains(advice, what) {
			advice += what
		}
	}
	return advice
}

func remedyOfOne(err error) string {
	var nowhere *unknownName
	var refused *api.Problem
	switch {
	case errors.As(err, &refused) && (refused.Code == api.CodeQueueFull || refused.Code == api.CodeQuota):
		return fmt.Sprintf("\n(try again in %s, when the queue is probably shorter)", refused.RetryAfter)
	case errors.As(err, &nowhere):
		return "\n(" + nowhere.lists + ")"
	case errors.Is(err, &api.Problem{Code: api.CodeNoExec}):
		return "\n(a task accepts exec, cp, forward, url and commit if it was started with `ecsctl run --exec`)"
	case errors.Is(err, errRefused):
		return "\n(is the cluster running? `ecsctl dev up` starts one on this machine; use ECS_ENDPOINT or --endpoint for another one)"
	case errors.Is(err, &api.Problem{Code: api.CodeUnauthorized}):
		return "\n(check ECS_KEY and ECS_SECRET, or --api-key and --api-secret: " +
			"`ecsctl dev status` prints those of a dev cluster on this machine; " +
			"for other clusters an admin can rotate, extend or create a key with `ecsctl keys`)"
	}
	return ""
}
