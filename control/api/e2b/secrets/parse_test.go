package secrets

import (
	"errors"
	"strings"
	"testing"

	"ecs/control/api/e2b"
	"ecs/internal/task/secretform"
)

func FuzzParseNew(f *testing.F) {
	f.Add(`{"name":" Token ","value":"a","metadata":{"b":"c"}}`)
	f.Add(`{"name":"SEC_a","value":"a"}`)
	f.Fuzz(func(t *testing.T, body string) {
		switch c, err := parseNew(strings.NewReader(body)); {
		case errors.As(err, new(*e2b.Error)):
		case err != nil, secretform.CheckName(c.name) != nil, c.name != strings.ToLower(c.name), strings.HasPrefix(c.name, idPrefix), c.value == "":
			t.Errorf("got %+v, %v", c, err)
		}
	})
}

func FuzzParseListing(f *testing.F) {
	f.Add("limit=2&nextToken=a")
	f.Fuzz(func(t *testing.T, query string) {
		if limit, _, err := parseListing(query); err == nil && (limit < 1 || limit > e2b.MaxPage) {
			t.Errorf("accepted the limit %d", limit)
		}
	})
}
