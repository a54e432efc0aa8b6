package gce

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"
)

// The order of rules and their defaults: https://cloud.google.com/firewall/docs/firewalls#priority_order_for_firewall_rules
func TestTheFirewallOfACompanyIsJudgedByItsEffect(t *testing.T) {
	allow := func(priority int64, from, protocol string, ports ...string) *compute.Firewall {
		return &compute.Firewall{Name: "theirs", Priority: priority, SourceRanges: strings.Fields(from),
			Allowed: []*compute.FirewallAllowed{{IPProtocol: protocol, Ports: ports}}}
	}
	deny := func(priority int64, from string) *compute.Firewall {
		return &compute.Firewall{Name: "theirs", Priority: priority, SourceRanges: []string{from},
			Denied: []*compute.FirewallDenied{{IPProtocol: "all"}}}
	}
	disabled := allow(1000, everybody, "all")
	disabled.Disabled = true
	elsewhere, here := allow(1000, everybody, "all"), allow(1000, everybody, "all")
	elsewhere.DestinationRanges, here.DestinationRanges = []string{"10.9.0.5"}, []string{"10.9.0.5", "10.7.0.0/16"}
	const limited, internal = `, "allow_from": "203.0.113.0/24"`, `, "internal": true`
	probes := strings.Join(probeRanges, " ")
	for name, c := range map[string]struct {
		more   string
		ours   bool
		theirs []*compute.Firewall
		want   string
	}{
		"no rules":        {"", false, nil, "no rule admits tcp:443 from 0.0.0.0/0"},
		"a disabled rule": {"", false, []*compute.Firewall{disabled}, "no rule admits"},
		"equivalent rules": {internal, false,
			[]*compute.Firewall{allow(1000, "10.0.0.0/8", "all"), allow(1000, probes, "6", "8000-9000")}, ""},
		"today's probes": {internal, false, []*compute.Firewall{allow(1000, "10.0.0.0/8 35.191.0.0/16", "all")}, ""},
		"too few probes": {"", false,
			[]*compute.Firewall{allow(1000, everybody, "tcp", "443"), allow(1000, "10.0.0.0/8 35.191.0.0/16", "all")},
			"from 209.85.204.0/22"},
		"other destinations":  {limited, true, []*compute.Firewall{elsewhere}, ""},
		"our destination":     {internal + limited, true, []*compute.Firewall{here}, "theirs admits 0.0.0.0/0"},
		"no gossip":           {internal, false, []*compute.Firewall{allow(1000, "10.0.0.0/8 "+probes, "tcp")}, "no rule admits udp:7946"},
		"a later denial":      {limited, true, []*compute.Firewall{deny(1001, everybody)}, ""},
		"an equal denial":     {limited, true, []*compute.Firewall{deny(1000, everybody)}, "needs a --priority below 1000"},
		"a denial of others":  {limited, true, []*compute.Firewall{deny(1, "198.51.100.0/24")}, ""},
		"HTTPS for everybody": {limited, true, []*compute.Firewall{allow(2000, "", "tcp", "443")}, "theirs admits 0.0.0.0/0 to the API"},
		"the same, denied":    {limited, true, []*compute.Firewall{allow(2000, "", "tcp", "443"), deny(1500, everybody)}, ""},
		"SSH for everybody":   {limited, true, []*compute.Firewall{allow(1000, everybody, "tcp", "22")}, ""},
		"neighbours, probes":  {limited, true, []*compute.Firewall{allow(1000, "10.0.0.0/8 "+probes, "all")}, ""},
		"internal neighbours": {internal + `, "allow_from": "10.1.0.0/16"`, true,
			[]*compute.Firewall{allow(1000, "10.0.0.0/8", "all")}, "admits 10.0.0.0/8"},
	} {
		d := deployment(t, inSharedVPC+c.more)
		d.subnet.prefix = netip.MustParsePrefix("10.7.0.0/22")
		if c.ours {
			for _, r := range rulesOf(d).all() {
				r.Priority = 1000
				c.theirs = append(c.theirs, r)
			}
		}
		f := newFirewall(d, c.theirs)
		if got := fmt.Sprint(cmp.Or(f.checkAdmitted(), f.checkExcluded())); !strings.Contains(got, cmp.Or(c.want, "<nil>")) {
			t.Errorf("%s: got %s, want %q", name, got, c.want)
		}
	}
}
