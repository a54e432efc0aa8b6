package lifecycle

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/http/httpguts"

	"ecs/control/codec"
	"ecs/internal/task/secretform"
)

const sampleHeaderRules = `{"rules":{"*.B.test":[{"transform":{"headers":{"a":"${HOME}"}}}],"c.test":[{}],"a.test":[
	{"transform":{"headers":{"x-key":"old","kept":"${e2b.hidden}"}}},
	{"transform":{"headers":{"X-KEY":"Bearer ${e2b.secrets.one}:${e2b.secrets.two}}"}}}]}}`

func TestALaterRuleOverridesAHeaderAndValuesAreSplitAtSecrets(t *testing.T) {
	q, err := parseRules(strings.NewReader(sampleHeaderRules))
	want := []codec.HeaderRule{
		{Host: "*.b.test", Header: "A", Texts: []string{"${HOME}"}},
		{Host: "a.test", Header: "Kept", Keep: true},
		{Host: "a.test", Header: "X-Key", Texts: []string{"Bearer ", ":", "}"}, Secrets: []string{"one", "two"}},
	}
	if diff := cmp.Diff(want, q.Headers); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func FuzzParseHeaderRules(f *testing.F) {
	f.Add(sampleHeaderRules)
	f.Fuzz(func(t *testing.T, body string) {
		q, err := parseRules(strings.NewReader(body))
		wantRefusal(t, err)
		seen := map[[2]string]bool{}
		for _, rule := range q.Headers {
			texts, key := strings.Join(rule.Texts, " "), [2]string{rule.Host, rule.Header}
			if seen[key] || secretform.CheckHeaderName(rule.Header) != nil || !httpguts.ValidHeaderFieldValue(texts) || strings.Contains(texts, placeholder) ||
				!rule.Keep && len(rule.Texts) != len(rule.Secrets)+1 {
				t.Errorf("accepted %+v", rule)
			}
			seen[key] = true
		}
	})
}
