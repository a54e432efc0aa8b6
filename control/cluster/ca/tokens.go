// Package ca is the cluster's certificate authority. It admits new nodes that show a join token or
// a cloud identity, renews the certificates of nodes, and revokes them.
package ca

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/proto/ecs/v1/rpc"
)

// Signer is what a control node needs to admit other nodes.
type Signer struct {
	CA      *pki.CA
	SealKey []byte
	// Settings are the settings of ecs-control, by name, that new control nodes copy from this one.
	Settings map[string]string
	// Instances are the cloud instances that are admitted without a token; nil: none.
	Instances *Instances
}

// State is the replicated state; see peer.Client.
type State interface {
	Snapshot() *state.Snapshot
	Sync(ctx context.Context) error
	Synced() <-chan struct{}
	Change(ctx context.Context, c state.Command, what string) error
}

// Config configures an Authority.
type Config struct {
	Signer     *Signer // nil: this node signs nothing
	State      State
	Gossip     *gossip.Members
	GossipKeys *gossip.Keyring
	Keyring    *auth.Keyring // nil: a token stays valid when the key that made it is revoked
	// Peer returns the identity in the certificate of a call's client.
	Peer  func(context.Context) (pki.Identity, error)
	Log   *slog.Logger
	Audit *telemetry.Audit // may be nil
}

// Authority issues, renews and revokes the certificates of nodes. It implements join.Authority
// and the gRPC service Certificates.
type Authority struct {
	rpc.UnimplementedCertificatesServer
	cfg Config
}

// New returns an Authority.
func New(cfg Config) *Authority { return &Authority{cfg: cfg} }

// Admission is a new node's request to join.
type Admission struct {
	Token        api.JoinToken
	Identity     string // a cloud instance's signed identity, instead of a token
	Role         string
	RequestPEM   []byte // a certificate request
	AuthorityKey bool   // requests the authority's key, which only control nodes get
}

// Admitted is what a new node gets.
type Admitted struct {
	Cluster, Node         string
	Instance              string // names the cloud instance for people; empty if a token was used
	CertPEM, AuthorityPEM []byte
	GossipKey, SealKey    []byte // only control nodes get SealKey
	AuthorityKeyPEM       []byte // nil unless it was requested
	Join                  []string
	Settings              map[string]string // shared by all control nodes, by name
}

var (
	// ErrTokenRefused is the error for all invalid tokens, whatever is wrong with them.
	ErrTokenRefused = &task.Error{Code: task.CodeToken, Message: "the join token is unknown, used, too old, or for another role"}
	// ErrIdentityRefused is the error for all identities that are not accepted. Only the log has the reason.
	ErrIdentityRefused = &task.Error{Code: task.CodeToken, Message: "this instance's identity is not accepted for this role; the log of the control node has the reason"}

	errNoAuthority = &task.Error{Code: task.Code(api.CodeNoAuthority), Message: "this control node has no --ca-key and can't sign certificates; use another control node"}
	errNoLeader    = &task.Error{Code: task.CodeNoLeader, Message: "the cluster has no leader at the moment, and nothing was written; try again"}
	// errRevokedKey refuses a node whose certificates were revoked. The revocation names the node's
	// ID, which is derived from its key, so the node needs a new key.
	errRevokedKey = &task.Error{Code: task.CodeToken, Message: "the certificates of this key were revoked: move the node's key file away, so that a new one is made, and join with a new token"}
)

// firstTokenTTL is the longest lifetime of a token before log version 3.
const firstTokenTTL = time.Hour

// MakeToken creates a join token. The replicated state stores only its hash.
func (a *Authority) MakeToken(ctx context.Context, r api.TokenRequest, by access.Principal) (api.JoinToken, time.Time, error) {
	if a.cfg.Signer == nil {
		return api.JoinToken{}, time.Time{}, errNoAuthority
	}
	ttl := time.Duration(r.TTL)
	if a.cfg.State.Snapshot().LogVersion() < 3 && (r.Uses > 1 || ttl > firstTokenTTL) {
		return api.JoinToken{}, time.Time{}, state.ErrLogVersionPending("a join token for several nodes, or for more than an hour,")
	}
	var token api.JoinToken
	var err error
	if token.Pin, err = pki.Pin(a.cfg.Signer.CA.CertPEM()); err != nil {
		return api.JoinToken{}, time.Time{}, err
	}
	rand.Read(token.Secret[:]) // never fails, see its documentation
	ends := time.Now().Add(ttl).UTC()
	stored := access.Token{Hash: token.Hash(), Role: r.Role, CreatedBy: by.Key, Proof: by.Proof, ExpiresAt: ends,
		Uses: r.Uses}
	return token, ends, a.cfg.State.Change(ctx, state.PutToken{Token: stored, TTL: ttl}, "make a join token")
}

// Admit answers one certificate request. It spends a token for it, or checks the identity of a
// cloud instance. The node's ID is derived from its key, so no caller can claim another node's ID.
func (a *Authority) Admit(ctx context.Context, r Admission) (Admitted, error) {
	signer := a.cfg.Signer
	if signer == nil {
		return Admitted{}, errNoAuthority
	}
	sum, err := pki.RequestSum(r.RequestPEM)
	if err != nil {
		return Admitted{}, &task.Error{Code: task.CodeBadRequest, Message: err.Error()}
	}
	id := pki.Identity{Cluster: signer.CA.Cluster(), Role: pki.Role(r.Role), ID: pki.NodeID(sum)}
	if r.Identity != "" {
		return a.admitInstance(ctx, r, id)
	}
	spend := state.SpendToken{Hash: r.Token.Hash(), Role: r.Role, Node: id.ID, Request: sum}
	// Check the local state first, so that a bad token causes no call to the leader. Then check
	// again with an up-to-date state, in case the token was just used or withdrawn.
	if _, err := a.admissible(spend, time.Now()); err != nil {
		return Admitted{}, err
	}
	if err := a.cfg.State.Sync(ctx); err != nil {
		return Admitted{}, fmt.Errorf("check whether the token is valid: %w", errors.Join(errNoLeader, err))
	}
	again, err := a.admissible(spend, time.Now())
	if err != nil {
		return Admitted{}, err
	}
	// Sign first, so that a request that can't be signed does not use up the token.
	cert, err := signer.CA.Sign(r.RequestPEM, id, time.Now(), pki.NodeLifetime)
	if err != nil {
		return Admitted{}, &task.Error{Code: task.CodeBadRequest, Message: err.Error()}
	}
	if !again {
		if err := a.cfg.State.Change(ctx, spend, "use a join token"); err != nil {
			return Admitted{}, err
		}
	}
	return a.admitted(r, id, cert), nil
}

// admitted returns what a node with a new certificate gets.
func (a *Authority) admitted(r Admission, id pki.Identity, cert []byte) Admitted {
	signer := a.cfg.Signer
	got := Admitted{Cluster: id.Cluster, Node: id.ID, CertPEM: cert, AuthorityPEM: signer.CA.CertPEM(), GossipKey: a.cfg.GossipKeys.Ring().Keys[0], Join: []string{}}
	if id.Role == pki.RoleControl {
		got.SealKey, got.Settings = signer.SealKey, signer.Settings
		if r.AuthorityKey {
			got.AuthorityKeyPEM = signer.CA.KeyPEM()
		}
	}
	for _, m := range a.cfg.Gossip.Controls() {
		if m.GossipAddr != "" {
			got.Join = append(got.Join, m.GossipAddr)
		}
	}
	return got
}

// admissible returns an error if the token does not allow this use. again is true if the same
// request has spent the token before, and is now being repeated.
func (a *Authority) admissible(use state.SpendToken, now time.Time) (again bool, err error) {
	sn := a.cfg.State.Snapshot()
	t := sn.Token(use.Hash)
	if t == nil || !a.Vouched(t) || t.Role != use.Role || !now.Before(t.ExpiresAt) || sn.LogVersion() < 3 && now.Sub(t.CreatedAt) > longestToken {
		return false, ErrTokenRefused
	}
	again = t.Admitted(use.Node, use.Request)
	if !again && !t.SpentAt.IsZero() {
		return false, ErrTokenRefused
	}
	if sn.RevokedNode(use.Node) != nil {
		return false, errRevokedKey
	}
	return again, nil
}

// Vouched reports whether the API key that created a token is still an admin key. A token
// becomes invalid together with that key, and with the secret with which it was made.
func (a *Authority) Vouched(t *access.Token) bool {
	return t.CreatedBy == "" || a.cfg.Keyring == nil || a.cfg.Keyring.MadeByAdmin(t)
}

// Withdraw makes a token invalid.
func (a *Authority) Withdraw(ctx context.Context, t *access.Token, by string) error {
	err := a.cfg.State.Change(ctx, state.WithdrawToken(t, by), "withdraw a join token")
	if errors.Is(err, &task.Error{Code: task.CodeToken}) {
		return nil // the token was already used up or expired
	}
	return err
}

// longestToken limits the age of a token before log version 3. The age counts from a time that the
// leader set, because the expiry time comes from another node, whose clock may be wrong.
const longestToken = firstTokenTTL + 5*time.Minute
