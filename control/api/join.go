package api

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"ecs/control/api/limit"
	"ecs/control/auth"
	"ecs/control/ca"
	"ecs/control/codec/strictjson"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Authority creates join tokens, admits new nodes and revokes their certificates. Errors
// that a caller can act on are *task.Error.
type Authority interface {
	tokenIssuer
	admitter
	revoker
}

type admitter interface {
	// Admit checks the token or the identity and answers one certificate request.
	Admit(ctx context.Context, r ca.Admission) (ca.Admitted, error)
}

// joinHandler admits new nodes.
type joinHandler struct {
	authority admitter
	state     *stateView
	guesses   *limit.Limiter // unknown tokens and wrong identities, by address
	log       *slog.Logger
}

// encryptedOnly wraps the handler of joins, and refuses requests that came over the network without TLS.
func encryptedOnly(next handle) handle {
	return func(w http.ResponseWriter, r *http.Request) error {
		if !exchangeOf(r).secure && !isLocal(r) {
			return refusal(api.CodeForbidden, "a join token and the keys in the answer must not be sent unencrypted: use HTTPS")
		}
		return next(w, r)
	}
}

// admit serves POST /v2/join. It needs no API key, because the join token
// authenticates.
func (h *joinHandler) admit(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, maxAdmission)
	if err != nil {
		return err
	}
	admission, err := parseAdmission(body)
	if err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("role", admission.Role)}
	if admission.AuthorityKey {
		exchangeOf(r).auditAttrs = append(exchangeOf(r).auditAttrs, slog.Bool("authority_key", true))
	}
	got, err := h.certify(r, admission)
	if err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = append(exchangeOf(r).auditAttrs, slog.String("node", got.Node))
	if got.Instance != "" {
		exchangeOf(r).auditAttrs = append(exchangeOf(r).auditAttrs, slog.String("instance", got.Instance))
	}
	h.log.InfoContext(r.Context(), "node admitted", "admitted", got.Node, "role", admission.Role, "instance", got.Instance, "authority_key", admission.AuthorityKey, "from", limit.AddressOf(r))
	return writeJSON(w, http.StatusCreated, api.Admitted{Cluster: got.Cluster, Node: got.Node, Certificate: string(got.CertPEM), Authority: string(got.AuthorityPEM),
		GossipKey: base64.StdEncoding.EncodeToString(got.GossipKey), SealKey: base64.StdEncoding.EncodeToString(got.SealKey), Join: got.Join,
		AuthorityKey: string(got.AuthorityKeyPEM), Settings: got.Settings})
}

// certify passes an admission on. Wrong identities are limited like invented tokens, because
// each check costs time and may request new keys from their issuer.
func (h *joinHandler) certify(r *http.Request, admission ca.Admission) (ca.Admitted, error) {
	if admission.Identity == "" {
		if err := h.knownToken(r, admission.Token); err != nil {
			return ca.Admitted{}, err
		}
		return h.authority.Admit(r.Context(), admission)
	}
	refund, err := h.countGuess(r)
	if err != nil {
		return ca.Admitted{}, err
	}
	got, err := h.authority.Admit(r.Context(), admission)
	if !errors.Is(err, &task.Error{Code: task.CodeToken}) {
		refund()
	}
	return got, err
}

// knownToken refuses a token that is not in the replicated state. If this node does not
// know it, it asks the leader, but not more often than an address may guess secrets. So
// invented tokens cause no signatures and no log entries.
func (h *joinHandler) knownToken(r *http.Request, token api.JoinToken) error {
	known := func() bool { return h.state.Snapshot().Token(token.Hash()) != nil }
	if known() {
		return nil
	}
	refund, err := h.countGuess(r)
	if err != nil {
		return err
	}
	if err := h.state.sync(r.Context()); err != nil {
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
func (h *joinHandler) countGuess(r *http.Request) (refund func(), err error) {
	from, now := limit.AddressOf(r), time.Now()
	if err := h.guesses.Check(from, auth.Guesses(), auth.LimitGuesses, now); err != nil {
		return nil, err
	}
	h.guesses.Spend(from, auth.Guesses(), now)
	return func() { h.guesses.Refund(from, auth.Guesses(), time.Now()) }, nil
}

// maxAdmission is the maximum size of a body with a certificate request, in bytes.
const maxAdmission = 16 << 10

// isLocal reports whether the request came from this machine.
func isLocal(r *http.Request) bool {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return false
	}
	addr, err := netip.ParseAddr(host)
	return err == nil && addr.IsLoopback()
}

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
