package forward

import (
	"fmt"
	"strings"
	"testing"

	"ecs/internal/access"
)

func TestABreakIsExplainedToALogin(t *testing.T) {
	login := access.PersonKey(strings.Repeat("a", access.RuleIDLength), "ann@example.com")
	if err := explainBreak(login); err == nil || !strings.Contains(err.Error(), "--life") {
		t.Errorf("got %v, want the remedy", err)
	}
	if err := explainBreak("key"); err != nil {
		t.Errorf("got %v for an API key", err)
	}
}

func TestRoutesAreParsed(t *testing.T) {
	for text, want := range map[string]route{
		"80": {80, 80}, "8080:80": {8080, 80}, "0:80": {0, 80}, ":65535": {0, 65535},
		"": {}, "0": {}, "80:": {}, "80:0": {}, "65536": {}, "-1:80": {}, "http": {}, "127.0.0.1:80:80": {},
	} {
		if got, err := parseRoute(text); got != want || (err != nil) != (want == route{}) {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
}

func FuzzParseRoute(f *testing.F) {
	f.Add("8080:80")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := parseRoute(text)
		if err != nil {
			return
		}
		if again, err := parseRoute(fmt.Sprintf("%d:%d", r.local, r.port)); again != r || err != nil {
			t.Errorf("%q is %v, and then %v, %v", text, r, again, err)
		}
	})
}
