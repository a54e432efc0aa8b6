// Package login serves the route that trades an ID token for a short-lived credential, and the routes with which admins
// say who may do that. access.Rule explains the design.
package login

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/auth/idtoken"
	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// maxBody limits a request of an admin, and what a login has besides its token, in bytes.
const maxBody = 8 << 10

// Resource serves /v2/login and /v2/access.
type Resource struct {
	*route.Env
	Gate     *route.Gate
	Verifier *idtoken.Verifier
	MAC      auth.MAC
	// OwnIssuer returns the issuer of the tokens that this cluster gives to tasks. The field may be nil.
	OwnIssuer func() string
	// Syncs limits, by address, the refused logins that cause a request to the leader.
	Syncs *limit.Limiter
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	small, withToken := route.UpTo(maxBody), route.UpTo(api.MaxIDToken+maxBody)
	return []route.Route{
		{Method: "POST", Path: "/v2/login", Role: route.Anybody, Handle: h.logIn, Body: withToken},
		{Method: "GET", Path: "/v2/access", Role: access.Admin, Handle: h.list},
		{Method: "PUT", Path: "/v2/access/rules/:name", Role: access.Admin, Handle: h.setRule, Body: small,
			Query: "replace"},
		{Method: "POST", Path: "/v2/access/blocks", Role: access.Admin, Handle: h.block, Body: small},
		{Method: "DELETE", Path: "/v2/access/blocks", Role: access.Admin, Handle: h.unblock, Query: "person"},
	}
}

func (h *Resource) ownIssuer() string {
	if h.OwnIssuer == nil {
		return ""
	}
	return h.OwnIssuer()
}

// logIn serves POST /v2/login. It writes nothing to the Raft log.
func (h *Resource) logIn(w http.ResponseWriter, r *route.Request) error {
	asked, err := route.Parse(r, parseCredentialRequest)
	if err != nil {
		return err
	}
	if err := h.Gate.RefuseWhileBehind(); err != nil {
		return err
	}
	r.RemoveDeadline() // fetching the issuer's keys has a timeout of its own
	credential, err := h.trade(r, asked)
	if err != nil && !errors.Is(err, idtoken.ErrUnavailable) && h.catchUp(r) {
		credential, err = h.trade(r, asked)
	}
	if err == nil {
		return route.WriteJSON(w, http.StatusOK, credential)
	}
	r.Details = append(r.Details, slog.String("refused", err.Error()))
	if errors.Is(err, idtoken.ErrUnavailable) {
		const text = "the token can't be checked now, because this control node could not get the present public keys " +
			"of its issuer; try again, and if this lasts, ask an admin to look at the node's log"
		return &api.Problem{Code: api.CodeBusy, Detail: text, RetryAfter: idtoken.FetchPause}
	}
	return route.Refusal(api.CodeForbidden, err.Error())
}

// catchUp reports whether this node has just caught up with the leader, which may have a newer rule.
func (h *Resource) catchUp(r *route.Request) bool {
	_, excess := h.Syncs.Take(r.Address(), auth.Guesses(), [2]string{}, time.Now())
	return excess == nil && h.State.Sync(r.Context()) == nil
}

// trade checks a token, and notes in the audit record what it learns.
func (h *Resource) trade(r *route.Request, asked api.CredentialRequest) (*api.Credential, error) {
	r.Details = nil
	token, err := h.verify(r, asked.Token)
	if err != nil {
		return nil, err
	}
	r.Details = []slog.Attr{slog.String("issuer", token.Issuer), slog.String("subject", shorten(token.Subject()))}
	if address := token.Address(); address != "" {
		r.Details = append(r.Details, slog.String("email", shorten(address)))
	} else if claimed := token.ClaimedAddress(); claimed != "" {
		r.Details = append(r.Details, slog.String("unverified_email", shorten(claimed)))
	}
	sn := h.State.Snapshot()
	matches, err := matchRules(sn, token, h.Now())
	if err != nil {
		return nil, err
	}
	if isBlocked(sn, token, matches) {
		return nil, errors.New("an admin has blocked this account")
	}
	chosen, err := choose(matches, asked.Rule)
	if err != nil {
		return nil, err
	}
	c := h.credentialFor(sn, chosen)
	r.Details = append(r.Details, slog.String("person", c.Person), slog.String("key", c.Key), slog.String("rule", c.Rule),
		slog.String("team", c.Team), slog.String("role", c.Role), slog.Time("expires_at", c.ExpiresAt))
	return c, nil
}

// verify checks the signature of a token, if an admin has named its issuer.
func (h *Resource) verify(r *route.Request, text string) (*idtoken.Token, error) {
	unchecked, err := idtoken.Parse(text)
	if err != nil {
		return nil, err
	}
	for k := range h.State.Snapshot().AccessRules() {
		if k.Rule.Issuer != unchecked.Issuer {
			continue
		}
		// The cluster's own issuer may have changed since the rule was stored.
		if err := idtoken.CheckIssuer(unchecked.Issuer, h.ownIssuer()); err != nil {
			return nil, err
		}
		return h.Verifier.Verify(r.Context(), unchecked)
	}
	const refusal = "no access rule names the token's issuer %.100q; an admin can add one with `ecsctl access allow`"
	return nil, fmt.Errorf(refusal, unchecked.Issuer)
}

// match is a rule that admits a token.
type match struct {
	rule   *access.Key
	person string
}

// matchRules returns at least one match, or else the error of the rule that came closest.
func matchRules(sn *state.Snapshot, token *idtoken.Token, now time.Time) ([]match, error) {
	var matches []match
	closest := idtoken.ErrAudience
	for k := range sn.AccessRules() {
		person, err := token.Match(k.Rule)
		if err == nil && k.ExpiredAt(now) {
			err = fmt.Errorf("its access rule %s has expired, which `ecsctl keys update %[1]s --expires` changes", k.Name)
		}
		if err == nil {
			matches = append(matches, match{k, person})
		} else if closest == idtoken.ErrAudience || closest == idtoken.ErrClaims && err != idtoken.ErrAudience {
			closest = err
		}
	}
	if len(matches) > 0 {
		return matches, nil
	}
	if closest == idtoken.ErrAudience {
		closest = fmt.Errorf("%w %q", closest, shorten(strings.Join(token.Audiences, " ")))
	}
	name := token.Address()
	if name == "" {
		name = token.Subject()
	}
	const refusal = "the token of %q is refused, because %w; an admin can check the rules with `ecsctl access ls`"
	return nil, fmt.Errorf(refusal, shorten(name), closest)
}

// isBlocked looks at all names of a token's holder, so that a rule with another name for them offers no way in.
func isBlocked(sn *state.Snapshot, token *idtoken.Token, matches []match) bool {
	names := []string{token.Subject(), token.ClaimedAddress()}
	for _, m := range matches {
		names = append(names, m.person)
	}
	return slices.ContainsFunc(names, sn.IsBlocked)
}

// choose returns the match with the wanted rule, or the only one. It never guesses, because work would then land in
// another team as soon as somebody adds a rule.
func choose(matches []match, wanted string) (match, error) {
	var offers []string
	for _, m := range matches {
		if m.rule.Name == wanted || wanted == "" && len(matches) == 1 {
			return m, nil
		}
		offers = append(offers, fmt.Sprintf("%s (team %s, role %s)", m.rule.Name, m.rule.Team, m.rule.Role))
	}
	slices.Sort(offers)
	problem := "several access rules match the token"
	if wanted != "" {
		problem = fmt.Sprintf("the token matches no access rule %q", wanted)
	}
	return match{}, fmt.Errorf("%s; choose one of these with --rule: %s", problem, strings.Join(offers, ", "))
}

func (h *Resource) credentialFor(sn *state.Snapshot, m match) *api.Credential {
	life := m.rule.Rule.Life
	if most := h.Policy().MaxKeyLife; most > 0 {
		life = min(life, most)
	}
	until := h.Now().Add(life)
	if m.rule.ExpiredAt(until) {
		until = m.rule.ExpiresAt
	}
	until = until.Truncate(time.Second).UTC()
	key := sn.Key(access.PersonKey(m.rule.ID, m.person))
	return &api.Credential{Key: key.ID, Secret: auth.PersonSecret(h.MAC, key, until), ExpiresAt: until,
		Person: m.person, Rule: m.rule.Name, Team: key.Team, Role: string(key.Role)}
}

// shorten limits a claim for a message or an audit record.
func shorten(claim string) string { return fmt.Sprintf("%.255s", claim) }
