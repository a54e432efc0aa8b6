package hostlist

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
)

var ceilings = []struct{ ceiling, covered, beyond string }{
	{"", "!192.0.2.1", "a.test * 192.0.2.1"},
	{"a.test", "a.test a.test:80 a.test:443", "a.test:22 a.test:* *.a.test b.a.test ba.test"},
	{"*.a.test:*", "*.a.test *.b.a.test:* c.b.a.test:22", "a.test *.test ba.test *.ba.test"},
	{"a.test:80 *.test:443", "a.test", "b.test *.test"},
	{"192.0.2.0/24 0.0.0.0/0:22", "192.0.2.128/25 192.0.2.1:80 198.51.100.1:22", "192.0.2.0/23 198.51.100.1 a.test:22 *:22"},
	{"192.0.2.1", "192.0.2.1:22", "192.0.2.0/31"},
	{"*", "* a.test:* *.test 0.0.0.0/0", ""},
	{"*:443", "a.test:443 *:443", "a.test *"},
	{"* !192.0.2.1 a.test", "a.test", "* b.test 192.0.2.1"},
}

func TestACeilingCoversWhatIsNoWider(t *testing.T) {
	for _, c := range ceilings {
		ceiling, covered := strings.Fields(c.ceiling), strings.Fields(c.covered)
		if got := FirstUncovered(ceiling, covered); got != "" {
			t.Errorf("%q does not cover %s", c.ceiling, got)
		}
		for want := range strings.FieldsSeq(c.beyond + " malformed..test") {
			if got := FirstUncovered(ceiling, append(covered, want)); got != want {
				t.Errorf("%q: got %q, want %q", c.ceiling, got, want)
			}
		}
	}
}

// reach returns the lookups and connections that a list allows in a small world, in which any name may have any address.
func reach(l List) map[string]bool {
	all := map[string]bool{}
	for name := range strings.FieldsSeq("a.test b.a.test c.b.a.test x.a.test ba.test x.test other") {
		all[name] = l.Resolves(name)
		for _, addr := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.200", "198.51.100.1"} {
			for _, port := range []string{":22", ":80", ":443", ":999"} {
				to := netip.MustParseAddrPort(addr + port)
				all[name+" at "+addr+port] = l.AllowsName(name, to.Port()) || l.AllowsAddress(to)
			}
		}
	}
	return all
}

// checkCovering compares FirstUncovered with Covers, and both with what the lists allow. It reports whether the list is covered.
func checkCovering(t *testing.T, ceiling, list List) bool {
	t.Helper()
	want := ""
	for _, e := range list {
		if want == "" && !ceiling.Covers(e) {
			want = e.String()
		}
	}
	if got := FirstUncovered(ceiling.Strings(), list.Strings()); got != want {
		t.Fatalf("%v under %v: got %q, want %q", list, ceiling, got, want)
	}
	if want != "" {
		return false
	}
	most := reach(ceiling)
	for what, allowed := range reach(list) {
		if allowed && !most[what] {
			t.Fatalf("%v covers %v, but only the latter allows %s", ceiling, list, what)
		}
	}
	return true
}

func TestACoveredListReachesNoMoreThanItsCeiling(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	hosts := strings.Fields("a.test b.a.test ba.test *.test *.a.test *.b.a.test 192.0.2.1 192.0.2.0/25 192.0.2.0/24 0.0.0.0/0 * * !192.0.2.0/25")
	suffixes := []string{"", "", ":22", ":80", ":443", ":*"}
	draw := func(most int) (l List) {
		for len(l) == 0 {
			var texts []string
			for range 1 + rng.IntN(most) {
				texts = append(texts, hosts[rng.IntN(len(hosts))]+suffixes[rng.IntN(len(suffixes))])
			}
			l = Stored(texts)
		}
		return l
	}
	const rounds = 5000
	covered := 0
	for range rounds {
		if checkCovering(t, draw(6), draw(3)) {
			covered++
		}
	}
	if covered < rounds/10 || covered > rounds*9/10 {
		t.Errorf("%d of %d lists were covered, which tests too little", covered, rounds)
	}
}

func FuzzFirstUncovered(f *testing.F) {
	for _, c := range ceilings {
		f.Add(c.ceiling, c.covered)
		f.Add(c.ceiling, c.beyond)
	}
	f.Fuzz(func(t *testing.T, ceiling, list string) {
		checkCovering(t, Stored(strings.Fields(ceiling)), Stored(strings.Fields(list)))
	})
}

func BenchmarkFullListUnderFullCeiling(b *testing.B) {
	for name, form := range map[string][2]string{
		"equal": {"h%d-%d.test", "h%d-%d.test"}, "names": {"*.h%d-%d.test", "a.h%d-%d.test"}, "subnets": {"10.%d.%d.0/24", "10.%d.%d.1"},
		"deep": {"*.h%d-%d.test", strings.Repeat("a.", 120) + "h%d-%d.test"},
	} {
		var ceiling, list []string
		for i := range MaxEntries {
			ceiling, list = append(ceiling, fmt.Sprintf(form[0], i/100, i%100)), append(list, fmt.Sprintf(form[1], i/100, i%100))
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if got := FirstUncovered(ceiling, list); got != "" {
					b.Fatal(got)
				}
			}
		})
	}
}
