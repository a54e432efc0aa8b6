// Package releases lists the released versions, for the tests of compatibility and of upgrades.
// test/compat/released/testdata/README.md describes how to add one.
package releases

import "testing"

// Release is a version that all later ones stay compatible with.
type Release struct {
	Commit     string // also the name of its folder in test/compat/released/testdata
	LogVersion uint32 // the newest log version that it knows
	// Lacks are the files of later releases' folders that it could not write yet.
	Lacks []string
}

// All returns the releases, the oldest first.
func All() []Release {
	return []Release{
		{Commit: "3cfa8d8", LogVersion: 2, Lacks: []string{"cluster.backup", "contexts.yaml"}},
		{Commit: "7d91bcc", LogVersion: 6},
	}
}

// Each runs a subtest for every release.
func Each(t *testing.T, test func(*testing.T, Release)) {
	t.Helper()
	for _, r := range All() {
		t.Run(r.Commit, func(t *testing.T) { test(t, r) })
	}
}
