package portdomain_test

import (
	"fmt"
	"strings"
	"testing"

	"ecs/internal/portdomain"
)

func TestSpellingsOfADomain(t *testing.T) {
	for text, want := range map[string]string{"": "localhost:8448", "Example.NET.": "example.net:8448", "*.example.net": "example.net:8448",
		"example.net:443": "example.net", "a-b.example.net:9": "a-b.example.net:9"} {
		if d, err := portdomain.Parse(text); err != nil || d.For("[::1]:8448") != want {
			t.Errorf("%q gives %q, %v; want %q", text, d.For("[::1]:8448"), err, want)
		}
	}
	for _, text := range []string{"https://example.net", "example.net/", "10.0.0.1", "a..b", "-a.net", "bücher.example", "a.net:", "a.net:0", "a.net:65536",
		strings.Repeat("a", 64) + ".net", strings.Repeat("a.", 100) + "net"} {
		if _, err := portdomain.Parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestOnlyAddressesOfPortsAreSplit(t *testing.T) {
	d := portdomain.Domain{Name: "example.net"}
	if id, port, ok := d.Split("80-B1-000007.Example.net.:443"); id != "b1-000007" || port != 80 || !ok {
		t.Errorf("the item of a batch gives %q, %d, %t", id, port, ok)
	}
	for _, host := range []string{"", "example.net", "api.example.net", "80-.example.net", "080-a.example.net", "80-a.b.example.net", "80-a.example.network"} {
		if _, _, ok := d.Split(host); ok {
			t.Errorf("%q counts as an address", host)
		}
	}
}

func TestTheDashboardMustBeAnotherSite(t *testing.T) {
	for _, c := range []struct {
		domain, api string
		apart       bool
	}{
		{"localhost", "localhost:1", true}, {"localhost", "ecs.localhost", true}, {"example.net", "10.0.0.1:1", true}, {"example.net", "ecs.example.com", true},
		{"a.co.uk", "b.co.uk", true}, {"ports.example.com", "ECS.example.com:1", false}, {"example.com", "example.com", false},
	} {
		if err := (portdomain.Domain{Name: c.domain}).CheckApart(c.api); (err == nil) != c.apart {
			t.Errorf("%s and %s: %v", c.domain, c.api, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("*.Example.net:8443", "80-a.example.net", uint16(80))
	f.Fuzz(func(t *testing.T, text, host string, port uint16) {
		d, err := portdomain.Parse(text)
		if d.Split(host); err != nil || port == 0 {
			return
		}
		address := fmt.Sprintf("%d-t1.%s", port, d.For(host))
		if id, got, ok := d.Split(address); id != "t1" || got != port || !ok {
			t.Errorf("%q gives %q, %d, %t", address, id, got, ok)
		}
	})
}
