package main

import (
	"flag"
	"strings"
	"testing"

	"ecs/internal/daemon"
	"ecs/internal/pki"
)

func TestOtherNodesGetTheStoreWithWhatTheEnvironmentAdds(t *testing.T) {
	t.Setenv("STORAGE_EMULATOR_HOST", "127.0.0.1:1")
	_, flags := nodeFiles(t, pki.RoleControl)
	o, set := new(options), flag.NewFlagSet("", flag.ContinueOnError)
	o.define(set)
	if err := set.Parse(append(flags, "--object-store", "gs://bucket/", "--max-result", "1TiB")); err != nil {
		t.Fatal(err)
	}
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	const want = "gs://bucket?endpoint=http://127.0.0.1:1"
	if o.objects.Store == nil || o.objects.URL != want || o.objects.MaxResult != 1<<40 {
		t.Errorf("got %+v", o.objects)
	}
	if common := o.common(); common["object-store"] != want || common["max-result"] != "1TiB" {
		t.Errorf("a new control node gets %v", common)
	}
}

func TestBadSettingsOfTheStoreAreNamed(t *testing.T) {
	_, flags := nodeFiles(t, pki.RoleControl)
	for given, want := range map[string]string{
		"--object-store=s3://id:hidden@bucket": "--object-store: the URL must not contain credentials",
		"--object-store-credentials=/missing":  "--object-store-credentials /missing",
		"--max-result=100":                     "from 1MiB to 4TiB",
		"--max-result=5TiB":                    "from 1MiB to 4TiB",
	} {
		if status, said := checkConfig(append(flags, given)...); status != daemon.ExitUsage || !strings.Contains(said, want) || strings.Contains(said, "hidden") {
			t.Errorf("%s: got status %d, %s", given, status, said)
		}
	}
}
