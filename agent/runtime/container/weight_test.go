package container

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/cgroup"
)

func TestBoostsAreFewAndShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// All weights have three digits, because a write does not shorten these files.
		const own, boosted = 100, 250
		node, all := &boosts{}, make([]*weight, boostsPerCore*runtime.NumCPU()+1)
		for i := range all {
			dir := t.TempDir()
			all[i] = &weight{procs: &processes{cgroup: dir, startWeight: 500}, node: node, own: 50, start: 250}
			if err := errors.Join(os.WriteFile(filepath.Join(dir, "cgroup.controllers"), nil, 0o600),
				os.WriteFile(filepath.Join(dir, "cpu.weight"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			all[i].boost()
		}
		check := func(when string, want ...int64) {
			t.Helper()
			synctest.Wait()
			for i := range want {
				if got := cgroup.Weight(all[i].procs.cgroup); got != want[i] {
					t.Errorf("%s: container %d has the weight %d, want %d", when, i, got, want[i])
				}
			}
		}
		check("after too many calls", own, boosted, boosted)
		time.Sleep(boostFor / 2)
		all[1].boost()
		time.Sleep(boostFor / 2)
		check("after a second call", own, boosted, own)
		time.Sleep(boostFor / 2)
		check("in the end", own, own, own)
	})
}
