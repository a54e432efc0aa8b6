package ca

import (
	"context"
	"crypto/x509"
	"iter"
	"log/slog"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/pki"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// Enforcer makes a control node refuse revoked certificates, and closes their connections.
//
// A node that has just started cannot refuse all certificates until it has caught up, as it does with keys, because it
// needs its peers for that. So it also obeys the revocations in its stored log, which it has not applied yet.
type Enforcer struct {
	state  State
	guard  *pki.Node
	log    *slog.Logger
	stored atomic.Pointer[[]*access.Revoked]
}

// NewEnforcer returns an Enforcer, which guard asks in every handshake from now on. With a nil guard it does nothing.
func NewEnforcer(current State, guard *pki.Node, log *slog.Logger) *Enforcer {
	e := &Enforcer{state: current, guard: guard, log: log}
	e.stored.Store(new([]*access.Revoked))
	if guard != nil {
		guard.Revoked(e.refuses)
	}
	return e
}

// ObeyStored enforces the revocations in entries of the log until this node has caught up.
func (e *Enforcer) ObeyStored(entries iter.Seq[[]byte]) {
	if e.guard == nil {
		return
	}
	var stored []*access.Revoked
	for data := range entries {
		var entry ecsv1.Entry
		_ = proto.Unmarshal(data, &entry) // a malformed entry stops the node when it is applied
		for _, command := range entry.GetCommands() {
			if revoked := command.GetRevokeCertificate().GetCertificate(); revoked != nil {
				r := wire.ToRevoked(revoked)
				r.RevokedAt = wire.ToTime(command.GetNow())
				stored = append(stored, r)
			}
		}
	}
	e.stored.Store(&stored)
	e.recheck()
}

// Run closes open connections when their certificates are revoked, until ctx ends.
func (e *Enforcer) Run(ctx context.Context) error {
	if e.guard == nil {
		return nil
	}
	for {
		changed := e.state.Snapshot().WatchRevoked()
		e.recheck()
		if err := wait.Signal(ctx, changed); err != nil {
			return err
		}
	}
}

func (e *Enforcer) recheck() {
	if cut := e.guard.Recheck(); cut > 0 {
		e.log.Warn("connections cut: their certificates are revoked", "connections", cut)
	}
}

func (e *Enforcer) refuses(cert *x509.Certificate) bool {
	isBehind := !wait.IsClosed(e.state.Synced())
	if isBehind && slices.ContainsFunc(*e.stored.Load(), func(r *access.Revoked) bool { return covers(r, cert) }) {
		return true
	}
	return revokedIn(e.state.Snapshot(), cert)
}

// revokedIn reports whether the replicated state lists a certificate as revoked.
func revokedIn(sn *state.Snapshot, cert *x509.Certificate) bool {
	return covers(sn.RevokedSerial(pki.SerialOf(cert)), cert) || covers(sn.RevokedNode(cert.Subject.CommonName), cert)
}

// covers reports whether a revocation, which may be nil, applies to a certificate.
func covers(r *access.Revoked, cert *x509.Certificate) bool {
	switch {
	case r == nil:
		return false
	case r.Serial != "":
		return r.Serial == pki.SerialOf(cert)
	}
	// NotBefore lies a little before the moment of issue, so a certificate that
	// was issued right after a revocation is refused too: the node asks again.
	return r.Node == cert.Subject.CommonName && cert.NotBefore.Before(r.RevokedAt)
}
