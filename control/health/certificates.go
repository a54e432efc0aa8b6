package health

import (
	"fmt"
	"time"

	"ecs/control/api"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
)

// mostEnding limits how many certificates of other nodes the warnings name.
const mostEnding = 20

// checkCertificates fails if a certificate of this node has expired, and warns of those that
// expire soon. If both have expired, it names the node's own.
func (r *Reporter) checkCertificates() (c api.Check, warnings []string) {
	c = api.Check{Name: "certificate", OK: true}
	now := time.Now()
	check := func(end time.Time, text string) {
		switch {
		case now.Before(end) && end.Sub(now) <= pki.Soon:
			warnings = append(warnings, text)
		case !now.Before(end) && c.OK:
			c.OK, c.Detail = false, text
		}
	}
	if r.cfg.NotAfter != nil {
		end := r.cfg.NotAfter()
		check(end, pki.Ending(pki.Identity{Cluster: r.cfg.Cluster, Role: pki.RoleControl, ID: r.cfg.ID}, r.cfg.Name, end, now))
	}
	if r.cfg.PublicNotAfter != nil {
		end, verb := r.cfg.PublicNotAfter(), "expired"
		if now.Before(end) {
			verb = "expires"
		}
		check(end, fmt.Sprintf("the public certificate of control node %s %s at %s: put a new one in the place of --tls-cert and --tls-key",
			r.cfg.Name, verb, end.UTC().Format(time.RFC3339)))
	}
	return c, warnings
}

// othersEnding returns warnings about the certificates of other nodes that, according to
// gossip, have expired or will expire soon.
func (r *Reporter) othersEnding(members []gossip.Member, now time.Time) (warnings []string) {
	sn, more := r.cfg.Peers.Snapshot(), 0
	for _, m := range members {
		if m.ID == r.cfg.ID || m.CertificateEnds == 0 {
			continue
		}
		name := m.Name
		if n := sn.Node(task.NodeID(m.ID)); name == "" && n != nil {
			name = n.Name // gossip has only the names of control nodes
		}
		text := pki.Ending(pki.Identity{Cluster: r.cfg.Cluster, Role: pki.Role(m.Role), ID: m.ID}, name, time.Unix(m.CertificateEnds, 0), now)
		switch {
		case text == "":
		case len(warnings) < mostEnding:
			warnings = append(warnings, text)
		default:
			more++
		}
	}
	if more > 0 {
		warnings = append(warnings, fmt.Sprintf("certificates of %d more nodes have expired or will soon", more))
	}
	return warnings
}
