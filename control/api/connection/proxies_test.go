package connection

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"ecs/control/limit/connlimit"
)

func TestWhereARequestComesFromBehindProxies(t *testing.T) {
	var trusted []netip.Prefix
	for _, text := range []string{"127.0.0.1/32", "10.1.0.0/16", "fd00::/8", "35.191.0.0/16"} {
		trusted = append(trusted, netip.MustParsePrefix(text))
	}
	for name, c := range map[string]struct {
		remote string
		via    []string
		want   string
	}{
		"no proxy":                     {"192.0.2.1:5", nil, "192.0.2.1"},
		"an untrusted client":          {"192.0.2.1:5", []string{"198.51.100.9"}, "192.0.2.1"},
		"one proxy":                    {"127.0.0.1:5", []string{"198.51.100.9"}, "198.51.100.9"},
		"an invented first hop":        {"127.0.0.1:5", []string{"203.0.113.7, 198.51.100.9"}, "198.51.100.9"},
		"two proxies":                  {"127.0.0.1:5", []string{"203.0.113.7, 198.51.100.9, 10.1.2.3"}, "198.51.100.9"},
		"two headers":                  {"127.0.0.1:5", []string{"203.0.113.7", "198.51.100.9", "10.1.2.3:77"}, "198.51.100.9"},
		"IPv6":                         {"[fd00::1]:5", []string{"[2001:db8::1]:99"}, "2001:db8::/64"},
		"a proxy itself":               {"10.1.2.3:5", nil, "10.1.2.3"},
		"Google's load balancer":       {"35.191.4.4:5", []string{"203.0.113.7,198.51.100.9,192.0.2.80"}, "198.51.100.9"},
		"one that is not trusted":      {"130.211.1.1:5", []string{"198.51.100.9,192.0.2.80"}, "130.211.1.1"},
		"an invalid address":           {"127.0.0.1:5", []string{"198.51.100.9, who knows"}, "127.0.0.1"},
		"an IPv4 address in IPv6 form": {"[::ffff:127.0.0.1]:5", []string{"::ffff:198.51.100.9"}, "198.51.100.9"},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = c.remote
		r.Header["X-Forwarded-For"] = c.via
		ResolveClient(r, trusted)
		if got := connlimit.Network(r.RemoteAddr); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAddressLimitsApplyToNetworks(t *testing.T) {
	for remote, want := range map[string]string{
		"192.0.2.7:1234": "192.0.2.7", "[::ffff:192.0.2.7]:1": "192.0.2.7", "[2001:db8:1:2:3:4:5:6]:80": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:80": "fe80::/64", "pipe": "pipe", "": "",
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = remote
		if got := connlimit.Network(r.RemoteAddr); got != want {
			t.Errorf("%s: got %s, want %s", remote, got, want)
		}
	}
}
