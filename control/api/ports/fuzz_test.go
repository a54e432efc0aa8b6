package ports

import (
	"net/url"
	"testing"
)

func FuzzALinkRedirectsWithinItsAddress(f *testing.F) {
	for _, rest := range []string{"t", "t/a%2Fb?c", "t//example.net", `t/\example.net`, "t/%2Fexample.net", "t/%2F{"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		u, err := url.ParseRequestURI(linkPrefix + rest)
		if err == nil && cutToken(u) != "" && !localPath.MatchString(u.RequestURI()) {
			t.Errorf("%q leads to %q", rest, u.RequestURI())
		}
	})
}
