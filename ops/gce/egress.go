package gce

import (
	"fmt"
	"slices"

	"ecs/internal/netguard"
)

// checkEgress refuses what the agents would refuse, and networks that overlap the cluster's subnet, where a new
// machine may get any free address. The agents cannot keep that subnet closed themselves, because their /32
// addresses do not show it.
func (d *Deployment) checkEgress() error {
	policy, err := netguard.ParsePolicy(d.EgressAllow, d.EgressDeny, nil)
	subnet := d.subnet.prefix
	for _, n := range policy.Allow {
		if n.Overlaps(subnet) && !n.IsSingleIP() {
			return fmt.Errorf("egress_allow %s would open the cluster's own subnet %s to tasks: name networks outside of it, or single addresses", n, subnet)
		}
	}
	return err
}

// egressDeny returns the networks that the agents must close besides the private ones. A company's subnet may have any range.
func (d *Deployment) egressDeny() []string {
	if netguard.IsPrivate(d.subnet.prefix) {
		return d.EgressDeny
	}
	return append(slices.Clone(d.EgressDeny), d.subnet.prefix.String())
}
