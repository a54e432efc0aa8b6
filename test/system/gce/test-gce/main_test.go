package main

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

func TestBadVariablesAreRefused(t *testing.T) {
	const subnet = "PROJECT=my-project SUBNETWORK=projects/host-project/regions/us-east1/subnetworks/apps "
	for line, want := range map[string]string{
		"":                                                   "PROJECT is missing",
		"PROJECT=My_Project":                                 "want the project's id",
		"PROJECT=my-project REGION=us-east1-b":               "that is a zone",
		"PROJECT=my-project INTERNAL=yes":                    "need SUBNETWORK",
		"PROJECT=my-project NAT=maybe":                       "want yes or no",
		"PROJECT=my-project TIMEOUT=3":                       "want a duration",
		"PROJECT=my-project STEPS=preempt":                   "there is no step",
		"PROJECT=my-project ALLOW_FROM=me":                   "allow_from",
		subnet + "DATABASE=10.0.0.5":                         "want an IPv4 address and a port",
		subnet + "DATABASE=10.0.0.5:5432 CLOSED=10.0.0.5:22": "another host",
		subnet + "DATABASE=10.0.0.5:5432 INTERNAL=1 STEPS=network,gvisor": "",
		"PROJECT=my-project": "",
	} {
		variables := map[string]string{}
		for word := range strings.FieldsSeq(line) {
			name, value, _ := strings.Cut(word, "=")
			variables[name] = value
		}
		_, _, err := readVariables(func(name string) string { return variables[name] })
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", line, err, want)
		}
	}
}

func TestOnlyYesIsConsent(t *testing.T) {
	for _, test := range []struct {
		variable, typed string
		want            bool
	}{
		{"", "yes\n", true}, {"1", "", true},
		{"", "", false}, {"", "\n", false}, {"0", "no\n", false}, {"maybe", "yes\n", false},
	} {
		err := askConsent(test.variable, bufio.NewReader(strings.NewReader(test.typed)), io.Discard)
		if (err == nil) != test.want {
			t.Errorf("YES=%q and the answer %q: got %v", test.variable, test.typed, err)
		}
	}
}
