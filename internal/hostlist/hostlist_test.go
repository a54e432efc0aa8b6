package hostlist

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func listOf(t *testing.T, entries string) List {
	t.Helper()
	l, err := Parse(strings.Fields(entries))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// allows judges ADDRESS:PORT, NAME:PORT, or the lookup of NAME.
func allows(l List, what string) bool {
	if to, err := netip.ParseAddrPort(what); err == nil {
		return l.AllowsAddress(to)
	}
	name, port, _ := strings.Cut(what, ":")
	if number, err := strconv.ParseUint(port, 10, 16); err == nil {
		return l.AllowsName(name, uint16(number))
	}
	return l.Resolves(name)
}

func TestAListAllowsOnlyWhatItNames(t *testing.T) {
	for _, c := range []struct{ list, allowed, refused string }{
		{"", "", "a.test a.test:80 192.0.2.1:80"},
		{"a.test", "a.test a.test:80 a.test:443", "a.test:22 a.test:0 b.a.test ba.test a.test.b test 192.0.2.1:80"},
		{"*.a.test", "b.a.test c.b.a.test:443", "a.test a.test:80 ba.test b.a.test:22"},
		{"a.test:22 b.test:*", "a.test a.test:22 b.test:1 b.test:443", "a.test:80 a.test:443"},
		{"192.0.2.0/25 192.0.2.200:22", "192.0.2.127:1 [::ffff:192.0.2.1]:80 192.0.2.200:22", "192.0.2.128:1 192.0.2.200:80 a.test"},
		{"0.0.0.0/0", "192.0.2.1:1", "a.test [2001:db8::1]:80"},
		{"*:22", "a.test 192.0.2.1:22", "192.0.2.1:80"},
		{"!192.0.2.0/24 * 192.0.2.7:22 a.test", "198.51.100.1:1 192.0.2.7:22 a.test:80 b.test", "192.0.2.7:80 [::ffff:192.0.2.1]:80 b.test:80"},
	} {
		for want, all := range map[bool]string{true: c.allowed, false: c.refused} {
			for what := range strings.FieldsSeq(all) {
				if got := allows(listOf(t, c.list), what); got != want {
					t.Errorf("%s with the list %q: got %v, want %v", what, c.list, got, want)
				}
			}
		}
	}
}

func TestAListKeepsItsOrderWithoutRepetitions(t *testing.T) {
	if got := listOf(t, "b.test a.test B.test. b.test:22").Strings(); !slices.Equal(got, []string{"b.test", "a.test", "b.test:22"}) {
		t.Errorf("got %q", got)
	}
}

func TestAWrongListAllowsNothing(t *testing.T) {
	for want, texts := range map[string][]string{
		`the entry "a b"`: {"*", "a b"}, "only from the entry *": {"0.0.0.0/0", "!192.0.2.1"}, "at most 1000": slices.Repeat([]string{"*"}, MaxEntries+1),
	} {
		if _, err := Parse(texts); err == nil || !strings.Contains(err.Error(), want) || len(Stored(texts)) > 0 {
			t.Errorf("got %v and the list %v, want an error with %q", err, Stored(texts), want)
		}
	}
}
