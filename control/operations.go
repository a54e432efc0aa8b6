package control

import (
	"context"
	"net/http"
	"time"

	"ecs/control/api"
	"ecs/control/auth"
	"ecs/control/membership"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	protoapi "ecs/proto/api"
)

// Info implements api.Cluster.
func (s *Server) Info(context.Context) api.ClusterInfo { return s.health.Info() }

// Health implements api.Cluster.
func (s *Server) Health(context.Context) api.Health { return s.health.Health() }

// ReportScaler implements admin.Control.
func (s *Server) ReportScaler(failure string, canGrow bool) { s.health.ReportScaler(failure, canGrow) }

// Drain implements api.Cluster.
func (s *Server) Drain(ctx context.Context, id task.NodeID, drain bool) (*task.Node, error) {
	return s.roster.Drain(ctx, id, drain)
}

// RequestLeave implements api.Cluster.
func (s *Server) RequestLeave(ctx context.Context, id string, force bool) (string, error) {
	return s.roster.RequestLeave(ctx, id, force)
}

// RotateGossipKey implements api.Cluster.
func (s *Server) RotateGossipKey(ctx context.Context, by string) error {
	return s.rotator.Rotate(ctx, by)
}

// Upgrade implements api.Cluster.
func (s *Server) Upgrade(context.Context) protoapi.Upgrade { return s.upgrader.Status() }

// FinalizeUpgrade implements api.Cluster.
func (s *Server) FinalizeUpgrade(ctx context.Context) error { return s.upgrader.Request(ctx) }

// Operator returns a handler of the HTTP API for whoever operates this machine: every
// caller is an admin and needs no key. It must only be served on the admin socket.
func (s *Server) Operator() (http.Handler, error) { return s.handlerFor(auth.Operator{}) }

// Invite creates a join token for root on this machine. The token does not depend on an API
// key, because root can also read the authority's key.
func (s *Server) Invite(ctx context.Context, r protoapi.TokenRequest) (token string, err error) {
	made, _, err := s.authority.MakeToken(ctx, r, "")
	if err != nil {
		return "", err
	}
	return made.String(), nil
}

// PutKey creates an API key with the given secret.
func (s *Server) PutKey(ctx context.Context, k access.Key, secret string) error {
	return s.keys.PutKey(ctx, k, secret)
}

// Membership returns the part that forms or joins a cluster.
func (s *Server) Membership() *membership.Node { return s.membership }

// Leave makes this node leave the cluster for good; see membership.Departure.
func (s *Server) Leave(ctx context.Context, force bool, say func(string)) error {
	return s.departure.Leave(ctx, force, say)
}

// Left reports, after Run has returned, whether this node has left the cluster.
func (s *Server) Left() bool { return s.departure.Left() }

// StepAside hands leadership to another control node, if this node leads and there is one. Call
// it before the machine pauses: followers would notice only after their election timeout.
func (s *Server) StepAside(ctx context.Context) { s.departure.HandOver(ctx) }

// Endangered tells the node whether its machine will soon be switched off; see membership.Departure.
func (s *Server) Endangered(ctx context.Context, on bool) { s.departure.Endangered(ctx, on) }

// Measure reports the gauges of a control node; see telemetry.Source.
func (s *Server) Measure(set func(name string, value float64, labels ...string)) {
	s.health.Measure(set)
}

// Leading returns the current term, and whether this node leads in it.
func (s *Server) Leading() (term uint64, leading bool) {
	term, leading, _ = s.replica.Leadership()
	return term, leading
}

// Snapshot returns this node's current replicated state.
func (s *Server) Snapshot() *state.Snapshot { return s.store.Snapshot() }

// Members returns this node's gossip membership.
func (s *Server) Members() *gossip.Members { return s.members }

// ControlAddrs returns the gRPC addresses of all control nodes that gossip shows, including this one.
func (s *Server) ControlAddrs() []string {
	var addrs []string
	for _, m := range s.members.Snapshot() {
		if m.Role == string(pki.RoleControl) {
			addrs = append(addrs, m.RPCAddr)
		}
	}
	return addrs
}

// CertificateEnds publishes in gossip when this node's renewed certificate expires.
func (s *Server) CertificateEnds(end time.Time) {
	s.members.Update(func(m *gossip.Member) { m.CertificateEnds = end.Unix() })
}
