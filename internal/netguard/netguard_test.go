package netguard

import (
	"net/netip"
	"strings"
	"testing"
)

// This test only judges texts. It opens no connection.
func TestOnlyPublicAddressesArePermitted(t *testing.T) {
	for _, tt := range []struct {
		allowed, permitted, refused string
	}{
		{"", `8.8.8.8 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 172.15.255.255 172.32.0.0 223.255.255.255
			2606:4700::1111 2001:4860::1 ::ffff:8.8.8.8 64:ff9b::8.8.8.8`,
			`0.0.0.0 0.1.2.3 127.0.0.1 127.255.0.9 10.0.0.1 172.16.0.1 172.31.255.255 192.168.1.1 100.64.0.0 100.127.255.255 169.254.169.254
			168.63.129.16 192.0.0.192 198.18.0.1 203.0.113.9 224.0.0.1 240.0.0.1 255.255.255.255
			:: ::1 fe80::1 fe80::1%eth0 fc00::1 fd00:ec2::254 fec0::1 ff02::1 100::1 2001:db8::1 2001:db8::1%eth0
			::ffff:127.0.0.1 ::ffff:169.254.169.254 ::127.0.0.1 ::ffff:0:10.0.0.1 64:ff9b::10.0.0.1 64:ff9b::7f00:1%x 64:ff9b:1::a00:1 2002:7f00:1::1 2001:0:a00:1::1`},
		{"10.1.2.0/24 fd00::/64", "10.1.2.3 ::ffff:10.1.2.3 fd00::5 8.8.8.8", "10.1.3.1 127.0.0.1 fd00:1::5"},
	} {
		var g Guard
		for p := range strings.FieldsSeq(tt.allowed) {
			g.Allowed = append(g.Allowed, netip.MustParsePrefix(p))
		}
		for want, addrs := range map[bool]string{true: tt.permitted, false: tt.refused} {
			for addr := range strings.FieldsSeq(addrs) {
				if got := g.Permits(netip.MustParseAddr(addr)); got != want {
					t.Errorf("%s with %q allowed: got %v, want %v", addr, tt.allowed, got, want)
				}
			}
		}
	}
}
