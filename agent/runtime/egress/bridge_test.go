package egress

import (
	"math"
	"math/rand/v2"
	"net/netip"
	"testing"
)

func TestAddressesAreInTheUpperHalf(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for subnet, want := range map[string][2]string{"172.18.0.1/16": {"172.18.128.0", "172.18.255.254"}, "192.168.16.1/21": {"192.168.20.0", "192.168.23.254"}} {
		lowest, highest := netip.MustParseAddr(want[0]), netip.MustParseAddr(want[1])
		for _, first := range []uint32{0, random.Uint32(), math.MaxUint32 - 5} {
			seen := map[netip.Addr]bool{}
			for turn := range uint32(1 << 16) {
				got := upperAddress(netip.MustParsePrefix(subnet), first+turn)
				if seen[got] = true; got.Less(lowest) || highest.Less(got) {
					t.Fatalf("%s, turn %d: got %s, want %s to %s", subnet, first+turn, got, lowest, highest)
				}
			}
			if len(seen) < maxPorts-1 || !seen[lowest] || !seen[highest] {
				t.Errorf("%s: got %d addresses, want all from %s to %s", subnet, len(seen), lowest, highest)
			}
		}
	}
}
