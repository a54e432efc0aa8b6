package oci

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyARunningUnitDelegatesACgroup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cgroup")
	if got, err := delegatedCgroup(file); !errors.As(err, new(Unsupported)) {
		t.Errorf("without the file: got %q, %v, want Unsupported", got, err)
	}
	for text, want := range map[string]string{"": "", "\n": "", "/system.sl": "", "/system.slice/ecs-tasks.service\n": "/system.slice/ecs-tasks.service"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := delegatedCgroup(file); got != want || errors.As(err, new(Unsupported)) != (want == "") {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}
