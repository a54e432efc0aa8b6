package netguard

import (
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestWhatTheSettingsLetTasksReach(t *testing.T) {
	subnets := prefixes("10.1.0.0/24", "11.0.0.0/24")
	for _, c := range []struct{ policy, both, onlyEgress, onlyLists, neither string }{
		{"allow=none", "12.0.0.1", "", "", "10.1.0.6 10.2.0.1 172.31.0.1 192.168.0.1 100.100.100.200 198.18.0.1 11.0.0.6"},
		{"allow=none deny=12.0.0.1", "12.0.0.2", "", "", "12.0.0.1 10.1.0.6 10.2.0.1"},
		{"allow=0.0.0.0/0", "10.2.0.1 100.64.0.1", "", "", "10.1.0.6 11.0.0.6"},
		{"allow=10.1.0.0/24,11.0.0.6", "10.1.0.6 11.0.0.6", "", "", "10.2.0.1 11.0.0.7"},
		{"allow=10.0.0.0/8,10.2.0.1 deny=10.2.0.0/16", "10.3.0.1 10.2.0.1", "", "", "10.2.0.2"},
		{"allow=none hosts=10.2.0.0/16,10.1.0.0/24", "", "", "10.2.0.1", "10.1.0.6"},
		// Without egress_allow, everything private is closed too.
		{"allow=", "12.0.0.1", "", "", "10.1.0.6 10.2.0.1 100.64.0.1 11.0.0.6"},
		{"deny=12.0.0.1/32", "", "", "", "12.0.0.1 10.1.0.6"},
		{"deny=10.0.0.0/8 hosts=10.0.0.0/8,10.9.0.0/24", "", "", "10.9.0.1", "10.2.0.1 192.168.0.1"},
	} {
		p, _ := PolicyOf(c.policy)
		neither := c.neither + " 169.254.169.254 168.63.129.16 fd00::1 ::ffff:10.2.0.1"
		for want, all := range map[[2]bool]string{{true, true}: c.both, {true, false}: c.onlyEgress, {false, true}: c.onlyLists, {}: neither} {
			for text := range strings.FieldsSeq(all) {
				addr := netip.MustParseAddr(text)
				if got := [2]bool{p.ForEgress(subnets).Permits(addr), p.ForLists(subnets).Permits(addr)}; got != want {
					t.Errorf("%s: egress and lists reach %s: got %v, want %v", c.policy, addr, got, want)
				}
			}
		}
	}
}

func TestTheFirewallDeniesWhatListsAreRefused(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	address := func() netip.Addr {
		return netip.AddrFrom4([4]byte{byte(10 + random.IntN(2)), byte(random.IntN(2)), byte(128 * random.IntN(2)), byte(random.IntN(8))})
	}
	networks := func() (all []netip.Prefix) {
		for range random.IntN(4) {
			all = append(all, netip.PrefixFrom(address(), random.IntN(33)).Masked())
		}
		return all
	}
	for range 300 {
		p, subnets := Policy{Allow: networks(), Deny: networks()}, networks()
		denied, lists := p.ForEgress(subnets).Denied(), p.ForLists(subnets)
		for range 100 {
			addr := address()
			if slices.ContainsFunc(denied, func(n netip.Prefix) bool { return n.Contains(addr) }) == lists.Permits(addr) {
				t.Fatalf("%s on %v: the firewall and lists disagree about %s", p, subnets, addr)
			}
		}
	}
}

func FuzzPolicy(f *testing.F) {
	f.Add("allow=none deny=10.1.2.3/8,10.0.0.0/8 hosts=10.0.0.1")
	f.Add("allow=0.0.0.0/0 deny=255.255.255.255")
	f.Fuzz(func(t *testing.T, text string) {
		if p, ok := PolicyOf(text); ok {
			if again, ok := PolicyOf(p.String()); !ok || !reflect.DeepEqual(again, p) || len(p.ForEgress(nil).Denied()) == 0 {
				t.Errorf("%s is read as %s, or denies nothing", p, again)
			}
		}
	})
}
