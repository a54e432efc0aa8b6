package gce

import (
	"strings"
	"testing"
)

func TestWhatADeploymentMayAllowToTasks(t *testing.T) {
	for value, want := range map[string]string{`null`: "", `[]`: "", `["10.240.0.77", "10.241.0.0/16"]`: "10.240.0.77,10.241.0.0/16",
		`["10.240.0.0/20"]`: "refused", `["10.240.0.0/24"]`: "refused"} {
		got := "refused"
		d, err := Parse([]byte(`{`+least+`, "egress_allow": `+value+`}`), "deployment.json")
		if err == nil {
			got = strings.Join(d.EgressAllow, ",")
		}
		if got != want {
			t.Errorf("%s: got %q, %v, want %q", value, got, err, want)
		}
	}
}
