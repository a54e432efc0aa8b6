package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestSettingsForListsOfHosts(t *testing.T) {
	for _, c := range []struct{ private, servers, want string }{
		{"10.1.2.3/16 10.9.9.9", "fd00::1 10.0.0.3:5353", "{[10.1.0.0/16 10.9.9.9/32] [[fd00::1]:53 10.0.0.3:5353]} <nil>"},
		{"fd00::/8", "", `--hosts-private "fd00::/8": want an IPv4`},
		{"", "dns.example", `--hosts-dns "dns.example": want an address`},
	} {
		if got := fmt.Sprint(parseHosts(strings.Fields(c.private), strings.Fields(c.servers))); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
