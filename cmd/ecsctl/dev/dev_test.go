package dev

import (
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/ops/devcluster"
)

func TestDevStatusWithoutAClusterSaysHowToGetOne(t *testing.T) {
	i := invoke(nil)
	dir := filepath.Join(t.TempDir(), "dev")
	if status := i.Run([]string{"dev", "status", "--dir", dir}); status != cli.ExitFailed || !strings.Contains(i.Err.String(), "ecsctl dev up --dir "+dir) {
		t.Errorf("got status %d, %q", status, i.Err)
	}
	if i := invoke(nil); i.Run([]string{"dev", "down", "--dir", dir}) != 0 {
		t.Errorf("down without a cluster: got %q, want no error", i.Err)
	}
}

func TestTheStoreIsInTheClustersDirectoryUnlessAnotherIsNamed(t *testing.T) {
	o := devcluster.Options{Dir: "/no such/a:b#c?d%"}
	if err := storeOptions(&o, "1GiB", false); err != nil {
		t.Fatal(err)
	}
	if at, err := devcluster.ParseStore(o.ObjectStore); err != nil || at.Path != o.Dir+"/objects" {
		t.Errorf("by default: got %+v, %v", at, err)
	}
	for given, want := range map[string]string{"none": "", "": "", "./none": "./none", "gs://bucket": "gs://bucket"} {
		o := devcluster.Options{ObjectStore: given}
		if err := storeOptions(&o, "", true); err != nil || o.ObjectStore != want {
			t.Errorf("--object-store %q: got %q, %v, want %q", given, o.ObjectStore, err, want)
		}
	}
	if storeOptions(&devcluster.Options{ObjectStoreCredentials: "keys"}, "", false) == nil {
		t.Error("credentials without a store were accepted")
	}
}
