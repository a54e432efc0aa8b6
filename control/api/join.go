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

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/codec/strictjson"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Authority creates join tokens and admits new nodes. Errors that a caller can act on are
// *task.Error.
type Authority interface {
	// MakeToken creates a token. It fails with task.CodeUpgrade if the current rules don't
	// support r.
	MakeToken(ctx context.Context, r api.TokenRequest, by string) (api.JoinToken, time.Time, error)
	// Admit checks the token or the identity and answers one certificate request.
	Admit(ctx context.Context, r Admission) (Admitted, error)
	Revoke(ctx context.Context, r access.Revoked) error
	// Withdraw makes a token invalid.
	Withdraw(ctx context.Context, t *access.Token, by string) error
	// Vouched reports whether the key that created a token may still create tokens.
	Vouched(t *access.Token) bool
}

// Admission is a new node's request to join.
type Admission struct {
	Token        api.JoinToken
	Identity     string // of a cloud instance, instead of a token
	Role         string
	RequestPEM   []byte // a certificate request
	AuthorityKey bool   // requests the authority's key, which only control nodes get
}

// Admitted is what a new node gets.
type Admitted struct {
	Cluster, Node         string
	Instance              string // that Identity was about, for people
	CertPEM, AuthorityPEM []byte
	GossipKey, SealKey    []byte // SealKey: only for control nodes
	AuthorityKeyPEM       []byte // nil unless it was requested
	Join                  []string
	Settings              map[string]string // shared by all control nodes, by name
}

// makeToken serves POST /v2/join/tokens.
func (h *Handler) makeToken(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	body, err := h.readSmall(w, r)
	if err != nil {
		return err
	}
	req, err := parseTokenRequest(body)
	if err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("role", req.Role)}
	by := exchangeOf(r).principal.Key
	token, ends, err := h.cfg.Authority.MakeToken(r.Context(), req, by)
	if err != nil {
		return err
	}
	h.cfg.Log.InfoContext(r.Context(), "join token created", "role", req.Role, "uses", max(1, req.Uses), "expires", ends, "by", by)
	h.json(w, r, http.StatusCreated, api.IssuedToken{Token: token.String(), Role: req.Role, ExpiresAt: ends, Uses: req.Uses})
	return nil
}

// admitNode serves POST /v2/join. It needs no API key, because the join token
// authenticates.
func (h *Handler) admitNode(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	if !exchangeOf(r).secure && !isLocal(r) {
		return refusal(api.CodeForbidden, "a join token and the keys in the answer must not be sent unencrypted: use HTTPS")
	}
	body, err := h.readSmall(w, r)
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
	h.cfg.Log.InfoContext(r.Context(), "node admitted", "admitted", got.Node, "role", admission.Role, "instance", got.Instance, "authority_key", admission.AuthorityKey, "from", addressOf(r))
	h.json(w, r, http.StatusCreated, api.Admitted{Cluster: got.Cluster, Node: got.Node, Certificate: string(got.CertPEM), Authority: string(got.AuthorityPEM),
		GossipKey: base64.StdEncoding.EncodeToString(got.GossipKey), SealKey: base64.StdEncoding.EncodeToString(got.SealKey), Join: got.Join,
		AuthorityKey: string(got.AuthorityKeyPEM), Settings: got.Settings})
	return nil
}

// certify passes an admission on. Wrong identities are limited like invented tokens, because
// each check costs time and may request new keys from their issuer.
func (h *Handler) certify(r *http.Request, admission Admission) (Admitted, error) {
	if admission.Identity == "" {
		if err := h.knownToken(r, admission.Token); err != nil {
			return Admitted{}, err
		}
		return h.cfg.Authority.Admit(r.Context(), admission)
	}
	from, now := addressOf(r), time.Now()
	if err := h.limiters.tokens.Check(from, auth.Guesses(), auth.LimitGuesses, now); err != nil {
		return Admitted{}, err
	}
	h.limiters.tokens.Spend(from, auth.Guesses(), now)
	got, err := h.cfg.Authority.Admit(r.Context(), admission)
	if !errors.Is(err, &task.Error{Code: task.CodeToken}) {
		h.limiters.tokens.Refund(from, auth.Guesses(), time.Now())
	}
	return got, err
}

// knownToken refuses a token that is not in the replicated state. If this node does not
// know it, it asks the leader, but not more often than an address may guess secrets. So
// invented tokens cause no signatures and no log entries.
func (h *Handler) knownToken(r *http.Request, token api.JoinToken) error {
	known := func() bool { return h.cfg.Reader.Snapshot().Token(token.Hash()) != nil }
	if known() {
		return nil
	}
	from, now := addressOf(r), time.Now()
	if err := h.limiters.tokens.Check(from, auth.Guesses(), auth.LimitGuesses, now); err != nil {
		return err
	}
	h.limiters.tokens.Spend(from, auth.Guesses(), now)
	if err := h.sync(r.Context()); err != nil {
		return err
	}
	if !known() {
		return TokenRefused()
	}
	h.limiters.tokens.Refund(from, auth.Guesses(), time.Now())
	return nil
}

// TokenRefused is the error for all invalid tokens, whatever is wrong with them.
func TokenRefused() error {
	return &task.Error{Code: task.CodeToken, Message: "the join token is unknown, used, too old, or for another role"}
}

// IdentityRefused is the error for all identities that are not accepted. The reason is for
// the operator, in the log.
func IdentityRefused() error {
	return &task.Error{Code: task.CodeToken, Message: "this instance's identity is not accepted for this role; the log of the control node has the reason"}
}

// readSmall reads a small body and refuses query parameters.
func (h *Handler) readSmall(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if _, err := query(r, nil); err != nil {
		return nil, err
	}
	return readBody(w, r, maxAdmission)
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

func parseTokenRequest(body []byte) (api.TokenRequest, error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return api.TokenRequest{}, f.Err()
	}
	o := strictjson.FieldsOf(root, f)
	req := api.TokenRequest{Role: nodeRole(o), TTL: api.Duration(o.Duration("ttl", time.Second, api.MaxTokenTTL))}
	if req.TTL == 0 {
		req.TTL = api.Duration(api.DefaultTokenTTL)
	}
	uses, _ := o.Count("uses", 1, api.MaxTokenUses)
	if req.Uses = int(uses); req.Uses == 1 {
		req.Uses = 0 // the same as when it is absent
	}
	o.Done()
	return req, f.Err()
}

func nodeRole(o *strictjson.Fields) string {
	role := o.Text("role")
	if role != api.NodeControl && role != api.NodeAgent {
		o.Faults.Add(o.At("role"), "", "must be %s or %s", api.NodeControl, api.NodeAgent)
	}
	return role
}

func parseAdmission(body []byte) (admission Admission, err error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return admission, f.Err()
	}
	o := strictjson.FieldsOf(root, f)
	token := o.Text("token")
	if admission.Identity = o.Text("identity"); admission.Identity != "" && token != "" {
		f.Add(o.At("identity"), "", "is not allowed together with a token")
	} else if admission.Identity == "" {
		if admission.Token, err = api.ParseJoinToken(token); err != nil {
			f.Add(o.At("token"), "", "%v", err)
		}
	}
	admission.Role, admission.RequestPEM = nodeRole(o), []byte(o.Text("request"))
	if len(admission.RequestPEM) == 0 {
		f.Add(o.At("request"), "", "is missing; it must be a certificate request in PEM format")
	}
	if admission.AuthorityKey = o.Bool("authority_key"); admission.AuthorityKey && admission.Role == api.NodeAgent {
		f.Add(o.At("authority_key"), "", "is only allowed for control nodes")
	}
	o.Done()
	return admission, f.Err()
}

// NoAuthority is the error of a control node that has no key to sign certificates.
func NoAuthority() error {
	return &task.Error{Code: task.Code(api.CodeNoAuthority), Message: "this control node has no --ca-key and can't sign certificates; use another control node"}
}
