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
		if got := resolvedDoesMore(rootWith(t, map[string]string{tt.file: tt.text, resolvedConf: "nameserver 192.0.2.9\nnameserver 192.0.2.8\n"})); got != tt.want {
			t.Errorf("%s with %q: got %t", tt.file, tt.text, got)
		}
	}
}

// rootWith returns a directory with these files.
func rootWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		file := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// likeGoogles returns settings like those of Google's images, with one more file.
func likeGoogles(file, text string) map[string]string {
	files := map[string]string{
		"etc/systemd/resolved.conf.d/gce-resolved.conf": "[Resolve]\nDomains=~local\nMulticastDNS=false\nDNS=192.0.2.1\n",
		"run/systemd/netif/links/2":                     "DNS=192.0.2.1\nDOMAINS=c.project.internal\nROUTE_DOMAINS=\nMDNS=no\n",
	}
	files[resolvedConf] = "nameserver 192.0.2.1\nnameserver 192.0.2.1\nsearch c.project.internal\n"
	files[file] = text
	return files
}

func TestRoutingDomainsDoNotMatterWithOneServer(t *testing.T) {
	for name, tt := range map[string]struct {
		file, text string
		want       bool
	}{
		"one server":      {"etc/systemd/resolved.conf", "[Resolve]\n#DNS=192.0.2.2\nFallbackDNS=192.0.2.3\nDNS=\nLLMNR=no\n", false},
		"a second server": {resolvedConf, "nameserver 192.0.2.1\nnameserver 192.0.2.2\n", true},
		"no server":       {resolvedConf, "", true},
		"a VPN":           {"run/systemd/resolve/netif/7", "SERVERS=192.0.2.2\nDOMAINS=~corp.example\n", true},
		"another port":    {"etc/systemd/resolved.conf", "[Resolve]\r\nDNS = 192.0.2.1 192.0.2.1:8600\r\n", true},
		"DNS over TLS":    {"etc/systemd/resolved.conf", "[Resolve]\nDNSOverTLS=yes\n", true},
	} {
		if got := resolvedDoesMore(rootWith(t, likeGoogles(tt.file, tt.text))); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func FuzzNoSettingHidesASecondServer(f *testing.F) {
	f.Add("[Resolve]\nDNS=\nDomains=~.")
	f.Fuzz(func(t *testing.T, text string) {
		if !resolvedDoesMore(rootWith(t, likeGoogles("etc/systemd/resolved.conf", text+"\nDNS=192.0.2.2"))) {
			t.Error("the second server went unnoticed")
		}
	})
}
