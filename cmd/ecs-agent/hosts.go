package main

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"ecs/internal/netguard"
	"ecs/internal/text/textfile"
)

// checkNetwork reads the settings for the networks of tasks.
func (o *options) checkNetwork() error {
	var errPolicy, errServers, errCA error
	o.reach, errPolicy = netguard.ParsePolicy(o.egressAllow, o.egressDeny, o.hostsPrivate)
	o.nameServers, errServers = parseNameServers(o.hostsDNS)
	o.hostsCA, errCA = readAuthorities(o.hostsCAFile)
	return errors.Join(errPolicy, errServers, errCA)
}

// readAuthorities reads the file of the setting hosts-ca-file, if there is one.
func readAuthorities(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err == nil && !x509.NewCertPool().AppendCertsFromPEM(text) {
		err = fmt.Errorf("%s has no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----; `openssl x509 -inform DER` converts a binary one", path)
	}
	if err != nil {
		return nil, fmt.Errorf("--hosts-ca-file: %w", err)
	}
	return text, nil
}

// parseNameServers reads the setting hosts-dns.
func parseNameServers(nameServers []string) (servers []netip.AddrPort, _ error) {
	if len(nameServers) > 2 { // a lookup has time for only two tries
		return nil, fmt.Errorf("--hosts-dns: there are %d addresses, want at most 2", len(nameServers))
	}
	for _, text := range nameServers {
		server, _ := netip.ParseAddrPort(text) // after an error it has the port 0
		if addr, err := netip.ParseAddr(text); err == nil {
			server = netip.AddrPortFrom(addr, 53)
		}
		if server.Port() == 0 {
			return nil, fmt.Errorf("--hosts-dns %q: want an address with an optional port, such as 10.0.0.2 or 10.0.0.2:5353", text)
		}
		servers = append(servers, server)
	}
	return servers, nil
}
