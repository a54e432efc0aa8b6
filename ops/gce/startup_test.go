package gce

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The script runs with functions in place of the programs that would reach beyond its directory.
func TestANewEngineUsesGooglesMirror(t *testing.T) {
	const programs = `curl() { echo agent; }; sed() { cat >/dev/null; }; dpkg() { :; }; ecsctl() { :; }; sleep() { exit 1; }
		command() { [ "$2" != dockerd ] || [ -e dockerd ]; }
		apt-get() { cp etc/docker/daemon.json seen || echo '{}' >seen; }
		`
	script := programs + strings.NewReplacer("/etc/", "etc/", "/var/", "var/").Replace(startupScript)
	for existing, want := range map[string]string{"unrelated": "https://mirror.gcr.io", "dockerd": "", "etc/docker/daemon.json": ""} {
		dir := t.TempDir()
		file := filepath.Join(dir, existing)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("{}"), 0o600)); err != nil {
			t.Fatal(err)
		}
		boot := exec.CommandContext(t.Context(), "bash", "-c", script)
		boot.Dir, boot.Env = dir, append(os.Environ(), "GCE_METADATA_HOST=127.0.0.1:1", "ECS_GOOGLE_ENDPOINT=http://127.0.0.1:1")
		if out, err := boot.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		var settings map[string][]string
		text, err := os.ReadFile(filepath.Join(dir, "seen"))
		if err := errors.Join(err, json.Unmarshal(text, &settings)); err != nil || strings.Join(settings["registry-mirrors"], " ") != want {
			t.Errorf("with the file %s: the installation saw %q, %v; want the mirror %q", existing, text, err, want)
		}
	}
}
