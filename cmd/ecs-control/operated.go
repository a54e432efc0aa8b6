package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"

	"ecs/control"
	"ecs/control/cluster/health"
	"ecs/control/cluster/membership"
	"ecs/internal/daemon"
	"ecs/internal/daemon/admin"
	"ecs/internal/node"
	"ecs/internal/pki"
)

// about describes this node as far as that is possible before it has a certificate.
func (o *options) about() (admin.About, error) {
	files, err := o.Trust.Files(o.sealKey, o.caKey)
	if err != nil {
		return admin.About{}, err
	}
	addr, err := daemon.Advertise(o.httpAddr, cmp.Or(o.apiDomain, o.Advertise))
	if err != nil {
		return admin.About{}, fmt.Errorf("advertise %s: %w", o.httpAddr, err)
	}
	if daemon.Loopback(o.httpAddr) {
		addr = o.httpAddr
	}
	raft, err := daemon.Advertise(o.raftAddr, o.Advertise)
	if err != nil {
		return admin.About{}, fmt.Errorf("advertise %s: %w", o.raftAddr, err)
	}
	scheme := "http"
	if o.cert != "" || o.signsOwn() {
		scheme = "https"
	}
	return admin.About{Role: string(pki.RoleControl), Name: o.Name, API: scheme + "://" + addr, Raft: raft, OwnCertificate: o.signsOwn(), Has: files}, nil
}

// await waits until the node has a certificate.
func (o *options) await(ctx context.Context, log *slog.Logger, reload func() error) error {
	if o.node != nil {
		return nil
	}
	about, err := o.about()
	if err != nil {
		return err
	}
	if err := o.AwaitJoin(ctx, o.DataDir, about, reload, log); err != nil {
		return err
	}
	o.expect = 0 // a token is for an existing cluster, so this node forms none
	return nil
}

// The admin socket finds this interface by a type assertion, which would fail silently.
var _ admin.Control = operated{}

// operated is the control node as its admin socket sees it.
type operated struct {
	*control.Server
	*membership.Node
	*membership.Departure
	*health.Reporter
	o      *options
	about  admin.About
	rings  *node.RingWatch
	lookup *node.Lookup
}

// About implements admin.Node.
func (n operated) About() admin.About {
	id, a := n.o.node.Identity(), n.about
	// Starting is read first. Otherwise it could be false beside values that were read before the start was complete.
	a.Starting = n.Starting()
	a.ID, a.Cluster, a.State, a.Member = id.ID, id.Cluster, n.Standing(), n.Joined()
	a.Gossip, a.Controls = n.Members.Addr(), n.Controls()
	scheme, _, _ := strings.Cut(a.API, "://")
	for _, m := range n.Members.Controls() {
		if m.ID != a.ID && n.o.apiDomain == "" { // all control nodes have the domain
			a.Others = append(a.Others, scheme+"://"+m.HTTPAddr)
		}
	}
	return a
}

// Join implements admin.Node. Without addresses it uses those in the settings.
func (n operated) Join(ctx context.Context, addrs []string, say func(string)) error {
	if len(addrs) == 0 {
		var err error
		if addrs, err = n.o.Known(ctx, n.lookup); err != nil {
			return err
		}
	}
	return n.rings.Join(ctx, addrs, func() error { return n.JoinCluster(ctx, addrs, say) })
}
