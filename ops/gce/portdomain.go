package gce

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"

	"ecs/control/publictls"
	"ecs/internal/portdomain"
)

// completePortDomain checks the domain for the addresses of ports, and gives it its usual spelling.
func (p *Public) completePortDomain() error {
	if p.PortDomain == "" {
		return nil
	}
	domain, err := portdomain.Parse(p.PortDomain)
	if err != nil || domain.IsLocal() || domain.Port != "" {
		return fmt.Errorf("port_domain %q: want a domain of your own without a scheme or a port, such as example.net", p.PortDomain)
	}
	p.PortDomain = domain.Name
	// The dashboard is served under both names.
	if err := cmp.Or(domain.CheckApart(p.APIDomain), domain.CheckApart(p.DocsDomain)); err != nil {
		return fmt.Errorf("port_domain: %w", err)
	}
	return nil
}

// checkWildcard returns an error unless the control nodes get a certificate for the port domain.
func (p *Public) checkWildcard() error {
	if p.PortDomain == "" {
		if p.PortCert != "" {
			return errors.New("port_cert requires port_domain")
		}
		return nil
	}
	if cert := cmp.Or(p.PortCert, p.APICert); cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, cmp.Or(p.PortKey, p.APIKey))
		if err != nil || publictls.HasWildcard(pair.Leaf, p.PortDomain) {
			return err
		}
		if p.PortCert != "" {
			return fmt.Errorf("port_cert must be for *.%s, but its names are %q", p.PortDomain, pair.Leaf.DNSNames)
		}
	}
	return fmt.Errorf("port_domain requires port_cert and port_key with a certificate for *.%s, unless api_cert has that name too", p.PortDomain)
}
