package dispatch

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"ecs/control/auth/identity"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// checkTokensEvery is how often a session looks for tokens that are due. It does not sleep until the first one is due,
// because tokens expire by the wall clock, which timers do not follow.
const checkTokensEvery = time.Minute

// attemptTokens holds the identity tokens that one session has signed for the attempts of its agent. A new session
// signs all of them again, because it does not know how old the agent's tokens are. Only session.write uses it.
type attemptTokens struct {
	issuer    *identity.Issuer
	byAttempt map[task.AttemptID]*issued
}

// issued is the tokens of one attempt. It never changes, so a renewal changes its pointer.
type issued struct {
	tokens     identity.Tokens
	identities []task.Identity // those of the task that its owner's quota allowed; none if its key is revoked
	version    identity.Version
	at         time.Time
}

// of returns the tokens that the live attempt of a task should have now, and signs them if necessary. It returns nil
// if the task asks for none, or if this cluster has not placed the attempt: any agent can claim to run such an attempt.
func (a *attemptTokens) of(sn *state.Snapshot, t *task.Task) (_ *issued, renewed bool, err error) {
	if len(t.Spec.Identities) == 0 || !sn.Placed(t) {
		return nil, false, nil
	}
	signer, err := a.issuer.Signer(sn)
	if err != nil {
		return nil, false, err
	}
	attempt := t.Live().AttemptID(t.ID)
	next := &issued{
		identities: state.PermittedIdentities(sn.CeilingsOf(t.Owner), &t.Spec),
		version:    signer.Version,
		at:         time.Now().Round(0), // without the monotonic clock
	}
	if sn.KeyIsRevoked(t) {
		next.identities = nil
	}
	if last := a.byAttempt[attempt]; last != nil && last.isAsGoodAs(next) {
		return last, false, nil
	}
	if next.tokens, err = signer.Sign(t, next.identities, next.at); err != nil {
		return nil, false, err
	}
	a.byAttempt[attempt] = next
	return next, true, nil
}

// isAsGoodAs reports whether the tokens need not be replaced by new ones. A negative age means that the clock was set
// back, so that verifiers may take the tokens for not yet valid.
func (i *issued) isAsGoodAs(next *issued) bool {
	age := next.at.Sub(i.at)
	isFresh := age >= 0 && age < identity.RenewAfter
	return isFresh && i.version == next.version && slices.Equal(i.identities, next.identities)
}

// values returns the tokens. i may be nil.
func (i *issued) values() identity.Tokens {
	if i == nil {
		return nil
	}
	return i.tokens
}

// keepOnly forgets the tokens of the attempts that are not in present, because those have ended.
func (a *attemptTokens) keepOnly(present map[task.AttemptID]bool) {
	maps.DeleteFunc(a.byAttempt, func(attempt task.AttemptID, _ *issued) bool { return !present[attempt] })
}

// tokenWatch has the events after which tokens may have to be renewed.
type tokenWatch struct {
	settings, keys <-chan struct{}
	due            <-chan time.Time
}

// watch returns channels that are all nil if no attempt has a token.
func (a *attemptTokens) watch(sn *state.Snapshot) tokenWatch {
	if len(a.byAttempt) == 0 {
		return tokenWatch{}
	}
	return tokenWatch{settings: sn.WatchSettings(), keys: sn.WatchKeys(), due: time.After(checkTokensEvery)}
}

// withTokens puts the tokens of a task into its assignment, and returns them. The error says why the attempt cannot
// start. A sandbox that moves to another node starts without a forbidden token, as it would have run on without it.
func (s *session) withTokens(sn *state.Snapshot, t *task.Task, a *ecsv1.Assignment) (identity.Tokens, error) {
	if audience := state.ForbiddenAudience(sn.CeilingsOf(t.Owner), &t.Spec); audience != "" && !t.Spec.Stored.Saved {
		return nil, fmt.Errorf("the quota audiences no longer allows an identity token for %s", audience)
	}
	current, _, err := s.tokens.of(sn, t)
	if current == nil {
		return nil, err
	}
	a.IdentityFiles = current.tokens.Files(&t.Spec)
	return current.tokens, nil
}

// syncTokens sends the files with an attempt's tokens whenever those are renewed. It returns the current tokens, which
// may be nil.
func (s *session) syncTokens(sn *state.Snapshot, t *task.Task, attempt task.AttemptID) (*issued, error) {
	current, renewed, err := s.tokens.of(sn, t)
	if err != nil || !renewed || !t.Spec.HasIdentityFiles() {
		return current, err
	}
	if err := s.heartbeatFirst(); err != nil {
		return nil, err
	}
	files := &ecsv1.IdentityFiles{Token: wire.FromAttemptID(attempt), Files: current.tokens.Files(&t.Spec)}
	message := &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Identity{Identity: files}}
	return current, s.stream.Send(s.message(message))
}
