package ca

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/pki"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Revoke makes all nodes refuse a certificate.
func (a *Authority) Revoke(ctx context.Context, r access.Revoked) error {
	if r.Serial != "" {
		// The revocation must outlast the certificate, whose expiry is not known here.
		r.ExpiresAt = time.Now().Add(maxCertificateLife).UTC()
	}
	return a.cfg.State.Change(ctx, state.RevokeCertificate{Certificate: r}, "revoke a certificate")
}

// maxCertificateLife is the lifetime of the CA certificate. No certificate that the CA issues is valid for longer.
const maxCertificateLife = 10 * 366 * 24 * time.Hour

// Renew implements rpc.CertificatesServer. The new certificate has the same identity as the caller's TLS client certificate. Renew first
// checks the client certificate again, against an up-to-date list of revocations.
func (a *Authority) Renew(ctx context.Context, req *ecsv1.RenewRequest) (*ecsv1.RenewAnswer, error) {
	id, err := a.cfg.Peer(ctx)
	if err != nil {
		return nil, err
	}
	present, err := pki.CertificateFromContext(ctx)
	if err != nil {
		return nil, err
	}
	signer := a.cfg.Signer
	if signer == nil {
		return &ecsv1.RenewAnswer{Refusal: wire.RefusalOf(errNoAuthority)}, nil
	}
	if err := a.cfg.State.Sync(ctx); err != nil {
		return &ecsv1.RenewAnswer{Refusal: wire.FromError(errNoLeader)}, nil
	}
	if revokedIn(a.cfg.State.Snapshot(), present) {
		return nil, status.Errorf(codes.PermissionDenied, "renew the certificate of %s: %v", id, pki.ErrRevoked)
	}
	cert, err := signer.CA.Sign(req.GetRequest(), id, time.Now(), pki.NodeLifetime)
	if err != nil {
		return nil, fmt.Errorf("renew the certificate of %s: %w", id, err)
	}
	a.cfg.Log.Info("certificate renewed", "for", id.String())
	a.cfg.Audit.Note(ctx, "certificate renewed", slog.String("for", id.String()), slog.String("instead_of", pki.SerialOf(present)))
	return &ecsv1.RenewAnswer{Certificate: cert}, nil
}

// catchUpTimeout is how long Revoked waits for this node to catch up.
const catchUpTimeout = 5 * time.Second

// Revoked implements rpc.CertificatesServer. It streams the revoked certificates to agents, which
// have no replicated state. It sends nothing until this node has caught up, because its list may be
// older than the one that the agent has.
func (a *Authority) Revoked(_ *ecsv1.WatchRevoked, stream rpc.Certificates_RevokedServer) error {
	select {
	case <-a.cfg.State.Synced():
	case <-time.After(catchUpTimeout): // the agent then asks another control node
		return status.Error(codes.Unavailable, "the replicated state is not up to date yet")
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
	for {
		sn := a.cfg.State.Snapshot()
		changed := sn.WatchRevoked()
		all := ecsv1.RevokedCertificates{Incarnation: sn.Incarnation(), Index: sn.Index(), Recovery: sn.Recovery()}
		for r := range sn.Revoked() {
			all.Certificates = append(all.Certificates, wire.FromRevoked(r))
		}
		if err := stream.Send(&all); err != nil {
			return err
		}
		if err := wait.Signal(stream.Context(), changed); err != nil {
			return err
		}
	}
}
