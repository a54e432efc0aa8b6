package lifecycle

import (
	"strings"
	"testing"
)

func TestBadTokensInIAMAreRefused(t *testing.T) {
	for tokens, want := range map[string]string{
		`{"a b":{"audience":"x","tokenType":"JWT-SVID"}}`:         "the name",
		`{"a":{"tokenType":"JWT-SVID"}}`:                          "the audience of the token a",
		`{"a":{"audience":"x","tokenType":"X509-SVID"}}`:          "must be JWT-SVID",
		`{"a":{"audience":"x","tokenType":"JWT-SVID","ttl":600}}`: "ttl",
		`["a"]`: "wrong type",
	} {
		_, err := parseSpec(strings.NewReader(`{"iam":{"tokens":` + tokens + `}}`))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", tokens, err, want)
		}
	}
}
