// Package join serves the routes that decide which nodes may be members: join tokens, admission and revocations.
package join

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/cluster/ca"
	"ecs/control/codec/strictjson"
	"ecs/control/limit"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Authority creates join tokens, admits new nodes and revokes their certificates; see ca.Authority. Errors
// that a caller can act on are *task.Error.
type Authority interface {
	MakeToken(ctx context.Context, r api.TokenRequest, by access.Principal) (api.JoinToken, time.Time, error)
	Withdraw(ctx context.Context, t *access.Token, by string) error
	Vouched(t *access.Token) bool
	Admit(ctx context.Context, r ca.Admission) (ca.Admitted, error)
	Revoke(ctx context.Context, r access.Revoked) error
}

// Resource serves /v2/join and /v2/revocations.
type Resource struct {
	*route.Env
	Authority Authority
	Cluster   interface{ Info() api.Cluster }
	Guesses   *limit.Limiter // counts unknown tokens and wrong identities by address
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "POST", Path: "/v2/join", Role: route.Anybody, Handle: h.admit, Body: route.UpTo(maxAdmission)},
		{Method: "POST", Path: "/v2/join/tokens", Role: access.Admin, Handle: h.createToken, Body: route.UpTo(maxAdmission)},
		{Method: "GET", Path: "/v2/join/tokens", Role: access.Admin, Handle: h.listTokens},
		{Method: "DELETE", Path: "/v2/join/tokens/:id", Role: access.Admin, Handle: h.withdraw, Query: route.AnyQuery},
		{Method: "GET", Path: "/v2/revocations", Role: access.Admin, Handle: h.listRevocations},
		{Method: "POST", Path: "/v2/revocations", Role: access.Admin, Handle: h.revoke, Body: route.UpTo(maxAdmission)},
	}
}

// admit serves POST /v2/join. It needs no API key, because the join token
// authenticates.
func (h *Resource) admit(w http.ResponseWriter, r *route.Request) error {
	if from, _ := netip.ParseAddrPort(r.RemoteAddr); !r.Secure && !from.Addr().IsLoopback() {
		return route.Refusal(api.CodeForbidden, "a join token and the keys in the response must not be sent unencrypted: use HTTPS")
	}
	admission, err := route.Parse(r, parseAdmission)
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("role", admission.Role)}
	if admission.AuthorityKey {
		r.Details = append(r.Details, slog.Bool("authority_key", true))
	}
	got, err := h.certify(r, admission)
	if err != nil {
		return err
	}
	r.Details = append(r.Details, slog.String("node", got.Node))
	if got.Instance != "" {
		r.Details = append(r.Details, slog.String("instance", got.Instance))
	}
	h.Log.InfoContext(r.Context(), "node admitted", "admitted", got.Node, "role", admission.Role, "instance", got.Instance, "authority_key", admission.AuthorityKey, "from", r.Address())
	return route.WriteJSON(w, http.StatusCreated, api.Admitted{Cluster: got.Cluster, Node: got.Node, Certificate: string(got.CertPEM), Authority: string(got.AuthorityPEM),
		GossipKey: base64.StdEncoding.EncodeToString(got.GossipKey), SealKey: base64.StdEncoding.EncodeToString(got.SealKey), Join: got.Join,
		AuthorityKey: string(got.AuthorityKeyPEM), Settings: got.Settings})
}

// certify asks the authority to admit a node. Wrong machine identities count against the same per-address rate limit as
// unknown join tokens, because checking an identity takes time and may fetch new keys from the identity's issuer.
func (h *Resource) certify(r *route.Request, admission ca.Admission) (ca.Admitted, error) {
	if admission.Identity == "" {
		if err := h.knownToken(r, admission.Token); err != nil {
			return ca.Admitted{}, err
		}
		return h.Authority.Admit(r.Context(), admission)
	}
	refund, err := h.countGuess(r)
	if err != nil {
		return ca.Admitted{}, err
	}
	got, err := h.Authority.Admit(r.Context(), admission)
	if !errors.Is(err, &task.Error{Code: task.CodeToken}) {
		refund()
	}
	return got, err
}

// knownToken refuses a token that is not in the replicated state. If this node does not know the token, it first
// synchronizes with the leader, subject to the address's rate limit for guesses. A made-up token therefore never
// causes a signature or a log entry.
func (h *Resource) knownToken(r *route.Request, token api.JoinToken) error {
	known := func() bool { return h.State.Snapshot().Token(token.Hash()) != nil }
	if known() {
		return nil
	}
	refund, err := h.countGuess(r)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	if !known() {
		return ca.ErrTokenRefused
	}
	refund()
	return nil
}

// countGuess counts a request as a guess of its address, or returns an error if that address
// has guessed too often. Call refund if the request turns out to be right.
func (h *Resource) countGuess(r *route.Request) (refund func(), err error) {
	from, now := r.Address(), time.Now()
	if err := h.Guesses.Check(from, auth.Guesses(), auth.LimitGuesses, now); err != nil {
		return nil, err
	}
	h.Guesses.Spend(from, auth.Guesses(), now)
	return func() { h.Guesses.Refund(from, auth.Guesses(), time.Now()) }, nil
}

// maxAdmission is the maximum size of a body with a certificate request, in bytes.
const maxAdmission = 16 << 10

func nodeRole(o *strictjson.Fields) string {
	role := o.Text("role")
	if role != api.NodeControl && role != api.NodeAgent {
		o.Faults.Add(o.At("role"), "", "must be %s or %s", api.NodeControl, api.NodeAgent)
	}
	return role
}

func parseAdmission(body []byte) (a ca.Admission, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		token := o.Text("token")
		if a.Identity = o.Text("identity"); a.Identity != "" && token != "" {
			o.Faults.Add(o.At("identity"), "", "is not allowed together with a token")
		} else if a.Identity == "" {
			var err error
			if a.Token, err = api.ParseJoinToken(token); err != nil {
				o.Faults.Add(o.At("token"), "", "%v", err)
			}
		}
		a.Role, a.RequestPEM = nodeRole(o), []byte(o.Text("request"))
		if len(a.RequestPEM) == 0 {
			o.Faults.Add(o.At("request"), "", "is missing; it must be a certificate request in PEM format")
		}
		if a.AuthorityKey = o.Bool("authority_key"); a.AuthorityKey && a.Role == api.NodeAgent {
			o.Faults.Add(o.At("authority_key"), "", "is only allowed for control nodes")
		}
	})
	return a, err
}
