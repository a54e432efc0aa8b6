// Package installed makes a cluster of an earlier `ecsctl dev up` like an installation, which that command could not do.
// It changes only files, so the daemons have to be started afterwards.
package installed

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"ecs/internal/pki/clusterfiles"
	"ecs/ops/devcluster"
)

// UseTLS makes the control nodes of the cluster in dir serve HTTPS. It returns the file of the authority that clients must trust.
func UseTLS(t *testing.T, dir string) string {
	t.Helper()
	ca, err := clusterfiles.OpenCA(dir)
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.IssuePublic([]string{"127.0.0.1"}, time.Now(), 30*24*time.Hour)
	certFile, keyFile := filepath.Join(dir, devcluster.APICert), filepath.Join(dir, devcluster.APIKey)
	if err := errors.Join(err, os.WriteFile(certFile, cert, 0o600), os.WriteFile(keyFile, key, 0o600)); err != nil {
		t.Fatal(err)
	}
	change(t, filepath.Join(dir, "c*", "config.yaml"), yaml.Marshal, map[string]any{"tls_cert": certFile, "tls_key": keyFile})
	change(t, filepath.Join(dir, "cluster.json"), json.Marshal, map[string]any{"tls": true})
	return filepath.Join(dir, clusterfiles.CACert)
}

// UseDefaultRuntime removes the runtime and the warm containers from the settings of the agents of the cluster in dir.
func UseDefaultRuntime(t *testing.T, dir string) {
	t.Helper()
	change(t, filepath.Join(dir, "a*", "config.yaml"), yaml.Marshal,
		map[string]any{"runtime": nil, "warm_count": nil, "warm_memory": nil})
}

// NameLocalImages takes the upgrade step with which the agents of the cluster in dir keep running the tests' images.
// Agents of all releases know the value.
func NameLocalImages(t *testing.T, dir string) {
	t.Helper()
	ChangeAgents(t, dir, "local_images: allow")
}

// ChangeAgents gives the agents of the cluster in dir settings in YAML, which replace those of the same names.
func ChangeAgents(t *testing.T, dir, settings string) {
	t.Helper()
	var members map[string]any
	if err := yaml.Unmarshal([]byte(settings), &members); err != nil {
		t.Fatal(err)
	}
	change(t, filepath.Join(dir, "a*", "config.yaml"), yaml.Marshal, members)
}

// change sets members in the YAML or JSON files that match a pattern. The value nil removes one.
func change(t *testing.T, pattern string, marshal func(any) ([]byte, error), members map[string]any) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	for _, file := range files {
		var all map[string]any
		text, err := os.ReadFile(file)
		if err := errors.Join(err, yaml.Unmarshal(text, &all)); err != nil {
			t.Fatal(err)
		}
		maps.Copy(all, members)
		maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
		text, err = marshal(all)
		if err := errors.Join(err, os.WriteFile(file, text, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}
