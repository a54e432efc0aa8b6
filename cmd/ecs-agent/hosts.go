package main

import (
	"fmt"
	"net/netip"

	"ecs/agent/runtime/direct"
)

// parseHosts reads the settings hosts-private and hosts-dns.
func parseHosts(private, nameServers []string) (cfg direct.HostsConfig, _ error) {
	for _, text := range private {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			network, err = netip.ParsePrefix(text + "/32")
		}
		if err != nil || !network.Addr().Is4() {
			return cfg, fmt.Errorf("--hosts-private %q: want an IPv4 address, or a network such as 10.20.0.0/24", text)
		}
		cfg.Private = append(cfg.Private, network.Masked())
	}
	if len(nameServers) > 2 { // a lookup has time for only two tries
		return cfg, fmt.Errorf("--hosts-dns: there are %d addresses, want at most 2", len(nameServers))
	}
	for _, text := range nameServers {
		server, _ := netip.ParseAddrPort(text) // after an error it has the port 0
		if addr, err := netip.ParseAddr(text); err == nil {
			server = netip.AddrPortFrom(addr, 53)
		}
		if server.Port() == 0 {
			return cfg, fmt.Errorf("--hosts-dns %q: want an address with an optional port, such as 10.0.0.2 or 10.0.0.2:5353", text)
		}
		cfg.NameServers = append(cfg.NameServers, server)
	}
	return cfg, nil
}
