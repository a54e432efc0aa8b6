package machines

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	gcefake "ecs/test/fake/gce"
)

var _ gcefake.Filter = (*Cloud)(nil)

// Filter enforces the firewall rules with iptables in each machine. A machine is open from its boot
// until the next call. A failure is only logged, because a test may have switched the machine off.
func (c *Cloud) Filter(ctx context.Context, rules map[string][]gcefake.Ingress) {
	var changing sync.WaitGroup
	defer changing.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, ingress := range rules {
		one, script := c.machines[name], filterScript(ingress, c.network.Address(1))
		if one == nil || one.filter == script {
			continue
		}
		changing.Go(func() {
			if _, err := one.machine.Run(ctx, script); err != nil {
				c.config.Log(fmt.Sprintf("the firewall of %s is not up to date: %v", name, err))
				return
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			one.filter = script
		})
	}
}

// filterScript returns the commands that replace a machine's rules. They use the table mangle, which
// Docker and the agent leave alone. Callers and health checks all come through haproxy, so the address
// of the host counts as a part of every range that a rule allows.
func filterScript(rules []gcefake.Ingress, host string) string {
	lines := []string{"-m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"}
	for _, rule := range rules {
		sources := slices.DeleteFunc(slices.Concat(rule.Ranges, rule.Peers),
			func(source string) bool { return strings.Contains(source, ":") })
		verdict := "ACCEPT"
		if rule.Deny {
			verdict = "DROP"
		} else if rule.Ranges != nil {
			sources = append(sources, host)
		}
		for _, source := range sources {
			for _, entry := range rule.Protocols {
				match := "-s " + source + " -p " + entry.IPProtocol
				if entry.Ports != nil {
					match += " -m multiport --dports " + strings.ReplaceAll(strings.Join(entry.Ports, ","), "-", ":")
				}
				lines = append(lines, match+" -j "+verdict)
			}
		}
	}
	const rule = "\n-A PREROUTING -i eth0 "
	return "iptables-restore --wait <<END\n*mangle" + rule + strings.Join(append(lines, "-j DROP"), rule) + "\nCOMMIT\nEND"
}
