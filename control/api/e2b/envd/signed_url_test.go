package envd

import (
	"net/url"
	"testing"
	"time"
)

// FuzzSignature shows that a signature opens only what was signed.
func FuzzSignature(f *testing.F) {
	const path, signed = "a:write:root", "&signature=v1_0w%2BmRG8SNWJrhwHdTR8pRgA24wF8IH9HTrATfH9upl4"
	f.Add("GET", "path="+path+signed)
	f.Add("POST", "path=a&username=root:read:"+signed)
	f.Add("GET", "signature_expiration=9&path="+path+signed)
	f.Fuzz(func(t *testing.T, method, query string) {
		q, _ := url.ParseQuery(query)
		s, err := parseSignature(method, q, time.Unix(1, 0))
		if err == nil && s.madeWith("token") && (method == "POST" || q.Get("path") != path || q.Get("username") != "" || q.Has("signature_expiration")) {
			t.Errorf("%s %s is accepted", method, query)
		}
	})
}
