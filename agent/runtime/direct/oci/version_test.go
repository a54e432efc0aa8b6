package oci

import (
	"os"
	"strings"
	"testing"
)

func TestAnOldCrunIsRefused(t *testing.T) {
	for version, want := range map[string]bool{
		"0.17": false, "1.4.5": false, "1.8": false, "UNKNOWN": false, "": false,
		"1.8.1": true, "1.8.1-dirty": true, "1.14.1.0.0.0.3-de53": true, "1.21": true, "2.0": true,
	} {
		if err := checkCrun("crun version " + version + "\ncommit: 1\n"); (err == nil) != want {
			t.Errorf("%q: got %v, want accepted: %v", version, err, want)
		}
	}
}

func TestThePackageRecommendsTheOldestCrun(t *testing.T) {
	text, err := os.ReadFile("../../../../ops/package/deb/ecs-agent.yaml")
	if want := "crun (>= " + oldestCrun + ")"; err != nil || !strings.Contains(string(text), want) {
		t.Errorf("got %v and\n%s\nwant %s", err, text, want)
	}
}
