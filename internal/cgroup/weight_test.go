package cgroup_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"ecs/internal/cgroup"
)

func TestWeightsOfV2(t *testing.T) {
	set := func(weight int64) func(string) error {
		return func(dir string) error { return cgroup.SetWeight(dir, weight) }
	}
	raise := func(dir string) error { cgroup.RaiseWeight(dir); return nil }
	for _, tc := range []struct {
		before string
		change func(string) error
		want   string
	}{{"35", set(14), "14"}, {"9", set(0), "1"}, {"1", raise, "100"}, {"300", raise, "300"}} {
		dir := t.TempDir()
		file := filepath.Join(dir, "cpu.weight")
		err := errors.Join(os.WriteFile(filepath.Join(dir, "cgroup.controllers"), nil, 0o600),
			tc.change(dir), // without the controller
			os.WriteFile(file, []byte(tc.before), 0o600), tc.change(dir))
		if got, _ := os.ReadFile(file); err != nil || string(got) != tc.want {
			t.Errorf("from %s: got %s and %v, want %s", tc.before, got, err, tc.want)
		}
	}
}
