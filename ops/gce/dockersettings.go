package gce

import (
	"fmt"
	"net/netip"
)

// attributeDocker has the daemon.json for a machine whose image brings no Docker Engine.
const attributeDocker = "ecs-docker-settings"

// companyBridges is reserved for benchmarks (RFC 2544), so few companies have hosts there.
var companyBridges = netip.MustParsePrefix("198.18.0.0/15")

// dockerSettings returns the value of attributeDocker.
func (d *Deployment) dockerSettings() string {
	// Docker Hub limits the pulls of each address, which machines behind a NAT share. Those from Google's mirror do not count.
	const mirror = `"registry-mirrors": ["https://mirror.gcr.io"]`
	if !d.subnet.given && !d.Access.Internal || d.subnet.prefix.Overlaps(companyBridges) {
		return "{" + mirror + "}"
	}
	// By default, Docker's bridges take 172.17.0.0/16 and the following ranges. A machine could then neither answer
	// the company's callers nor reach its databases at such addresses.
	return fmt.Sprintf(`{%s, "default-address-pools": [{"base": "%s", "size": 18}]}`, mirror, companyBridges)
}
