package enroll

import (
	"net"
	"testing"
)

func TestAMachineKnowsItsOwnAddresses(t *testing.T) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok || n.IP.To4() == nil {
			continue
		}
		if _, here := ownAddress(t.Context(), "https://"+n.IP.String()+":8448"); here == n.IP.IsLoopback() {
			t.Errorf("%s: got %v", n.IP, here)
		}
	}
	for _, other := range []string{"https://192.0.2.1", "https://0.0.0.0:1", "://"} { // 192.0.2.0/24 is for documentation
		if _, here := ownAddress(t.Context(), other); here {
			t.Errorf("%s is taken for this machine", other)
		}
	}
}
