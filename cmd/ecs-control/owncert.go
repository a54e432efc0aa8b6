package main

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"ecs/internal/daemon"
	"ecs/internal/pki"
)

// signsOwn reports whether the node signs the certificate of its HTTP API itself: it
// listens beyond loopback, has the authority's key, and no certificate is configured.
func (o *options) signsOwn() bool {
	return o.cert == "" && o.key == "" && !o.insecure && o.caKey != "" && !daemon.Loopback(o.httpAddr)
}

// issueOwn is publictls.Pair.Issue. It issues a new certificate after two thirds of the
// lifetime of the current one, and when this machine has a new name or address.
func (o *options) issueOwn(inUse *x509.Certificate) (cert, key []byte, err error) {
	now, names := time.Now(), append(o.ownNames(), pki.ControlName)
	if inUse != nil && now.Before(pki.RenewAt(inUse)) && !slices.ContainsFunc(names, func(name string) bool { return inUse.VerifyHostname(name) != nil }) {
		return nil, nil, nil
	}
	return o.authority.CA.IssuePublic(names, now, pki.NodeLifetime)
}

// ownNames returns the names and addresses under which clients may reach this node.
func (o *options) ownNames() []string {
	names := []string{"localhost", o.Advertise, o.apiDomain}
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	if host, _, err := net.SplitHostPort(o.httpAddr); err == nil {
		names = append(names, host)
	}
	addrs, _ := net.InterfaceAddrs() // if it fails, only the names are used
	for _, a := range addrs {
		// Clients can't use link-local addresses, and these change often.
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLinkLocalUnicast() {
			names = append(names, n.IP.String())
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !certifiable(name) })
	slices.Sort(names)
	return slices.Compact(names)
}

// certifiable reports whether a certificate can contain the name. A machine may have any
// name.
func certifiable(name string) bool {
	if ip := net.ParseIP(name); ip != nil {
		return !ip.IsUnspecified()
	}
	c := x509.Certificate{DNSNames: []string{name}}
	return name != "" && c.VerifyHostname(name) == nil
}

// notes describes how the HTTP API is served.
func (o *options) notes() []string {
	way := "plain HTTP"
	switch {
	case o.public != nil && o.signsOwn():
		way = "HTTPS, with a certificate that this node signs with --ca-key, for " + strings.Join(o.ownNames(), ", ")
	case o.signsOwn():
		way = "HTTPS once the node has joined, with a certificate that it then signs with --ca-key"
	case o.public != nil:
		way = "HTTPS, with the certificate " + o.cert
	}
	if o.portCert != "" {
		way += "; the addresses of ports have the certificate " + o.portCert
	}
	return []string{fmt.Sprintf("the HTTP API on %s: %s", o.httpAddr, way)}
}
