package docker

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestResolvedThatDoesMoreThanForward(t *testing.T) {
	for _, tt := range []struct {
		file, text string
		want       bool
	}{
		{"etc/systemd/resolved.conf", "[Resolve]\n#Domains=~corp\n#DNSOverTLS=yes\nDNSOverTLS=no\nDomains=local ~.\n", false},
		{"run/systemd/netif/links/2", "DNS=192.0.2.1\nDOMAINS=c.project.internal\nROUTE_DOMAINS=\nLLMNR=yes\n", false},
		{"run/systemd/netif/links/2", "ROUTE_DOMAINS=.\n", false},
		{"etc/systemd/resolved.conf.d/consul.conf", "[Resolve]\r\nDomains = ~consul\r\n", true},
		{"etc/systemd/resolved.conf", "[Resolve]\nDNSOverTLS=opportunistic\n", true},
		{"run/systemd/resolve/netif/7", "SERVERS=192.0.2.1\nDOMAINS=vpn.example ~corp.example\n", true},
		{"run/systemd/netif/links/2", "ROUTE_DOMAINS=corp.example\n", true},
		{"run/systemd/netif/links/2", "DNS_OVER_TLS=yes\n", true},
	} {
		root := t.TempDir()
		file := filepath.Join(root, tt.file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(tt.text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := resolvedDoesMore(root); got != tt.want {
			t.Errorf("%s with %q: got %t", tt.file, tt.text, got)
		}
	}
}
