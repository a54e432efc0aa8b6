package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestAFailingStoreIsNoProblemOfDataOrCertificates(t *testing.T) {
	c := &api.Cluster{Health: api.Health{Warnings: []string{"control node a cannot use the object store (runbook: The object store fails)"}}}
	for _, f := range append(data(c), certificates(c)...) {
		if f.Severity != OK {
			t.Errorf("got %v", f)
		}
	}
}

func TestObjectStoreCheck(t *testing.T) {
	for name, c := range map[string]struct {
		store        api.ObjectStore
		err          error
		severity     Severity
		part, remedy string
	}{
		"it works": {store: api.ObjectStore{Enabled: true, URL: "gs://b"},
			severity: OK, part: "written to gs://b"},
		"none":               {severity: OK, part: "has none"},
		"an earlier release": {err: fmt.Errorf("ask: %w", &api.Problem{Code: api.CodeNotFound}), severity: OK, part: "has none"},
		"too low a role": {err: &api.Problem{Code: api.CodeForbidden},
			severity: Warning, part: "not tested", remedy: "role operate"},
		"no answer": {err: errors.New("timeout"), severity: Fault, part: "timeout"},
		"a bucket refuses": {store: api.ObjectStore{Enabled: true, URL: "s3://b", Problem: "403"},
			severity: Fault, part: "403", remedy: "credentials"},
		"a directory": {store: api.ObjectStore{Enabled: true, URL: "file:///d", Problem: "read-only"},
			severity: Fault, part: "read-only", remedy: "ReadWritePaths"},
		"a full bucket": {store: api.ObjectStore{Enabled: true, URL: "s3://b", Problem: "507", RefusesWrites: true},
			severity: Fault, part: "is full", remedy: "store is full"},
		"nearly full": {store: api.ObjectStore{Enabled: true, URL: "file:///d", NearlyFull: "only 1 of 99"},
			severity: Warning, part: "only 1", remedy: "store is full"},
		"a large write failed": {store: api.ObjectStore{Enabled: true, URL: "s3://b", RefusedRecently: true},
			severity: Advice, part: "refused", remedy: "store is full"},
		"results wait": {store: api.ObjectStore{Enabled: true, URL: "gs://b", Waiting: 3},
			severity: Warning, part: "store: 3"},
		"after a restore": {store: api.ObjectStore{Enabled: true, URL: "gs://b", AwaitsSweep: true},
			severity: Advice, part: "restored", remedy: "cluster sweep"},
		"during an upgrade": {store: api.ObjectStore{URL: "gs://b"}, severity: Advice, part: "finalized"},
	} {
		found := objectStore(&c.store, c.err)
		want(t, name, found, c.severity, c.part)
		if len(found) != 1 || !strings.Contains(found[0].Remedy, c.remedy) {
			t.Errorf("%s: got %v, want one finding with %q in its remedy", name, found, c.remedy)
		}
	}
}
