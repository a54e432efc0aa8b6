// Package releases lists the released versions, for the tests of compatibility and of upgrades.
// test/compat/released/testdata/README.md describes how to add one.
package releases

import "testing"

// Release is a version that all later ones stay compatible with.
type Release struct {
	Commit     string // also the name of its folder in test/compat/released/testdata
	LogVersion uint32 // the newest log version that it knows
	// Lacks are the files that only later releases have: in their folders, in their killed clusters, or among their programs.
	Lacks []string
}

// All returns the releases, the oldest first.
func All() []Release {
	sinceThird := []string{"answers.json", "batch-requests.json", "e2b.json", "ecs.descriptor", "python.names", "objects", "ecs-helper"}
	return []Release{
		{Commit: "3cfa8d8", LogVersion: 2, Lacks: append([]string{"cluster.backup", "contexts.yaml"}, sinceThird...)},
		{Commit: "7d91bcc", LogVersion: 6, Lacks: sinceThird},
		{Commit: "42028db9", LogVersion: 7},
	}
}

// Each runs a subtest for every release.
func Each(t *testing.T, test func(*testing.T, Release)) {
	t.Helper()
	for _, r := range All() {
		t.Run(r.Commit, func(t *testing.T) { test(t, r) })
	}
}
