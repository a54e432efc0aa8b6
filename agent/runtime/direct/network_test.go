package direct

import (
	"net/netip"
	"strings"
	"testing"
)

func TestNameServersThatTasksCanAskThemselves(t *testing.T) {
	for list, want := range map[string]string{
		"":                                "",
		"192.0.2.1 2001:db8::1 192.0.2.2": "nameserver 192.0.2.1\nnameserver 192.0.2.2\n",
		"2001:db8::1":                     "",
		"192.0.2.1 127.0.0.1":             "", // the local one may know names that the other does not
	} {
		var servers []netip.Addr
		for text := range strings.FieldsSeq(list) {
			servers = append(servers, netip.MustParseAddr(text))
		}
		if got := nameServerLines(servers); got != want {
			t.Errorf("%q: got %q, want %q", list, got, want)
		}
	}
}

func FuzzWithoutLines(f *testing.F) {
	f.Add("# made by the engine\n\nnameserver 127.0.0.11\nsearch example.test")
	f.Fuzz(func(t *testing.T, text string) {
		for line := range strings.Lines(withoutLines(text, func(words []string) bool { return words[0] == "nameserver" })) {
			if strings.Fields(line)[0] == "nameserver" || !strings.HasSuffix(line, "\n") || !strings.Contains(text+"\n", line) {
				t.Errorf("got the line %q of %q", line, text)
			}
		}
	})
}
