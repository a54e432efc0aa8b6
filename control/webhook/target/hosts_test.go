package target_test

import (
	"strings"
	"testing"

	"ecs/control/webhook/target"
	"ecs/internal/access"
)

func TestACeilingJudgesTheHostAndPortOfAURL(t *testing.T) {
	for _, c := range []struct{ hosts, within, beyond string }{
		{"", "", "https://a.test http://192.0.2.1"},
		{"a.test", "http://a.test HTTPS://A.test./x https://b.test@a.test:0443", "https://a.test:8443 https://a.test@b.test https://b.test/a.test https://b.a.test"},
		{"*.a.test:443", "https://b.a.test https://b.a.test:", "HTTP://b.a.test https://a.test https://*.a.test https://[2001:db8::1%25b.a.test]"},
		{"0.0.0.0/0", "http://192.0.2.1:8080", "http://a.test http://[2001:db8::1]"},
		{"*:443", "https://a.test https://[2001:db8::1]", "http://a.test"},
	} {
		for want, urls := range map[bool]string{true: c.within, false: c.beyond} {
			for text := range strings.FieldsSeq(urls) {
				u, err := target.ParseURL(text)
				if err != nil {
					t.Fatalf("%s: %v", text, err)
				}
				if got := (&target.Target{URL: u}).Within(&access.Ceilings{Hosts: strings.Fields(c.hosts)}); got != want {
					t.Errorf("%s under %q: got %v, want %v", text, c.hosts, got, want)
				}
			}
		}
	}
}
