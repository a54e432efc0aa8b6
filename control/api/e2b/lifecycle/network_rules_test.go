package lifecycle

import (
	"encoding/json"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"ecs/internal/access"
	"ecs/internal/hostlist"
)

// connection is one that a sandbox tries to make. The tests only judge it.
type connection struct {
	name string
	to   netip.AddrPort
}

func sampleConnections() (all []connection) {
	for _, name := range []string{"a.test", "x.a.test", "y.x.a.test", "xa.test", "b.test"} {
		for _, addr := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.200", "198.51.100.1", "10.0.0.1"} {
			for _, port := range []string{":22", ":80", ":443"} {
				all = append(all, connection{name, netip.MustParseAddrPort(addr + port)})
			}
		}
	}
	return all
}

// passesRules is a model of E2B's firewall, which sees names only on the ports 80 and 443.
func (c connection) passesRules(q rules) bool {
	ip := net.IP(c.to.Addr().AsSlice())
	matches := func(entry string) bool {
		if _, subnet, err := net.ParseCIDR(entry); err == nil {
			return subnet.Contains(ip)
		}
		suffix, wild := strings.CutPrefix(strings.ToLower(entry), "*")
		return net.ParseIP(entry).Equal(ip) || (c.to.Port() == 80 || c.to.Port() == 443) && (c.name == suffix || wild && strings.HasSuffix(c.name, suffix))
	}
	return slices.ContainsFunc(q.Allow, matches) || (q.Internet == nil || *q.Internet) && !slices.ContainsFunc(q.Deny, matches)
}

func (c connection) passesList(l hostlist.List) bool {
	return l.AllowsName(c.name, c.to.Port()) || l.AllowsAddress(c.to)
}

func TestAListAllowsWhatTheRulesAllowInE2B(t *testing.T) {
	subnets := []string{allTraffic, "192.0.2.1", "192.0.2.2/32", "192.0.2.0/24", "192.0.2.9/25", "128.0.0.0/1", "10.0.0.0/8",
		"::/0", "2001:db8::1", "::ffff:192.0.2.0/121", "::ffff:198.51.100.1", "::ffff:0:0/95"}
	names := []string{"*", "a.test", "*.a.test", "X.A.test", "*.test"}
	random, connections := rand.New(rand.NewPCG(1, 2)), sampleConnections()
	some := func(from []string) (picked []string) {
		for range random.IntN(4) {
			picked = append(picked, from[random.IntN(len(from))])
		}
		return picked
	}
	for range 2000 {
		q := rules{Internet: []*bool{nil, new(true), new(false)}[random.IntN(3)], Allow: some(subnets), Deny: some(subnets)}
		if q.forbidsInternet() || slices.Contains(q.Deny, allTraffic) {
			q.Allow = append(q.Allow, some(names)...)
		}
		request, _ := json.Marshal(q)
		list, _, err := q.hosts()
		if err != nil {
			t.Fatalf("%s: %v", request, err)
		}
		ceiling := some([]string{"*", "*:443", "a.test", "192.0.2.0/24"})
		hosts, _ := hostsWithin(q, &access.Ceilings{Hosts: ceiling}) // a refusal allows nothing
		within, described := hostlist.Stored(hosts), rulesOf(list.Strings())
		for _, c := range connections {
			switch want := c.passesRules(q); {
			case c.passesList(list) != want, c.passesRules(described) != want:
				t.Fatalf("%s gives %s, described as %+v; want %v for %s at %s", request, list, described, want, c.name, c.to)
			case c.passesList(within) && !want:
				t.Fatalf("%s gives %s under the ceiling %s, which allows %s at %s", request, within, ceiling, c.name, c.to)
			}
		}
	}
}

// FuzzParseRules also checks that a caller can send back what getInfo has shown, without changing anything.
func FuzzParseRules(f *testing.F) {
	f.Add(`{"allowOut":["*","*.a.test","b.test:22","192.0.2.1/32"],"allow_internet_access":false}`)
	f.Add(`{"allowOut":["192.0.2.1"],"denyOut":["192.0.2.0/24","::/0","::ffff:10.0.0.0/104"],"rules":{}}`)
	connections := sampleConnections()
	f.Fuzz(func(t *testing.T, body string) {
		q, err := parseRules(strings.NewReader(body))
		wantRefusal(t, err)
		list, _, err := q.hosts()
		wantRefusal(t, err)
		again, _, err := rulesOf(list.Strings()).hosts()
		if err != nil || slices.ContainsFunc(connections, func(c connection) bool { return c.passesList(list) != c.passesList(again) }) {
			t.Errorf("%s comes back as %s, %v", list, again, err)
		}
	})
}

func TestARequestWithoutRulesMatchesTheIdempotencyKeysOfEarlierReleases(t *testing.T) {
	spec, err := parseSpec(strings.NewReader(`{"allow_internet_access":false,"network":{"denyOut":[]}}`))
	const want = `{"Template":"base","Timeout":0,"Env":null,"Metadata":null,"Internet":false}`
	if got, _ := json.Marshal(spec); err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
