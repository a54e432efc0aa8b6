package codec_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"ecs/control/codec"
	"ecs/proto/api"
)

var secretBodies = map[string]string{
	`"value":"hunter2"`: "{[]  } <nil>",
	`"value":"hunter2","hosts":["API.example.:443","api.example","bücher.example"],"header":" x-key :a {} "`: "{[api.example xn--bcher-kva.example] x-key: a {} } <nil>",
	`"value":"hunter2","hosts":["a.example"],"basic_user":"git"`:                                             "{[a.example]  git} <nil>",
	`"value":""`:                                                                  "is missing or empty",
	`"value":"hunter2","hosts":[]`:                                                "remove it and store it again",
	`"value":"hunter2","header":"A: {}"`:                                          "/hosts is missing",
	`"value":"hunter2","hosts":["a.example"]`:                                     "/header is missing",
	`"value":"v","hosts":["a.example"],"header":"A: hunter2"`:                     "with {} once",
	`"value":"v","hosts":["a.example"],"header":"A: {}\r\nB: hunter2"`:            "must be one line",
	`"value":"v","hosts":["a.example"],"header":"host: {}"`:                       "controls how a request is sent",
	`"value":"v","hosts":["a.example"],"basic_user":"git:hunter2"`:                "without a colon",
	`"value":"v","hosts":["a.example"],"basic_user":"git","header":"A: {}"`:       "cannot be combined",
	`"value":"v","hosts":["*.example"],"header":"A: {}"`:                          "must not be a wildcard",
	`"value":"v","hosts":["192.0.2.1"],"header":"A: {}"`:                          "must be one host name",
	`"value":"v","hosts":["a.example:8443"],"header":"A: {}"`:                     "on port 443",
	`"value":"v","hosts":["https://git:hunter2@a.example/path"],"header":"A: {}"`: "without the scheme",
}

func TestSecretsAreParsedWithoutRepeatingAValue(t *testing.T) {
	for members, want := range secretBodies {
		_, binding, err := codec.ParseSecret([]byte("{" + members + "}"))
		if got := fmt.Sprint(binding, err); !strings.Contains(got, want) || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%s: got %s, want %q", members, got, want)
		}
	}
}

// What is stored can be sent again as it is shown.
func FuzzParseSecret(f *testing.F) {
	for members := range secretBodies {
		f.Add("{" + members + "}")
	}
	f.Fuzz(func(t *testing.T, body string) {
		value, b, err := codec.ParseSecret([]byte(body))
		if err != nil {
			return
		}
		shown, _ := json.Marshal(api.SecretRequest{Value: value, Hosts: b.Hosts, Header: b.Header, BasicUser: b.BasicUser})
		if _, again, err := codec.ParseSecret(shown); err != nil || !reflect.DeepEqual(again, b) || strings.ContainsAny(b.Header+b.BasicUser, "\r\n\x00") {
			t.Errorf("%q is stored as %q, and then as %q: %v", body, b, again, err)
		}
		if (len(b.Hosts) > 0) != (b.Header+b.BasicUser != "") {
			t.Errorf("%q is stored as %q", body, b)
		}
	})
}
