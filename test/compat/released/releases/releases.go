// Package releases lists the released versions, for the tests of compatibility and of upgrades.
// test/compat/released/testdata/README.md describes how to add one.
package releases

import "testing"

// Release is a version that all later ones stay compatible with.
type Release struct {
	Number     string // such as 1.2.0
	Commit     string // also the name of its folder in test/compat/released/testdata
	LogVersion uint32 // the newest log version that it knows
	// Lacks are the files that only later releases have: in their folders, in their killed clusters, or among their programs.
	Lacks []string
}

// All returns the releases, the oldest first.
func All() []Release {
	before140 := []string{"layers.tar.gz"}
	before130 := append([]string{"paused.json", "settings.json"}, before140...)
	before120 := append([]string{"answers.json", "batch-requests.json", "e2b.json", "ecs.descriptor", "python.names", "objects", "ecs-helper"}, before130...)
	before110 := append([]string{"cluster.backup", "contexts.yaml"}, before120...)
	return []Release{
		{Number: "1.0.0", Commit: "3cfa8d8", LogVersion: 2, Lacks: before110},
		{Number: "1.1.0", Commit: "7d91bcc", LogVersion: 6, Lacks: before120},
		{Number: "1.2.0", Commit: "42028db9", LogVersion: 7, Lacks: before130},
		{Number: "1.3.0", Commit: "e2a493a2", LogVersion: 8, Lacks: before140},
		{Number: "1.4.0", Commit: "348c5b0f", LogVersion: 9},
		{Number: "1.5.0", Commit: "fbbcb41f", LogVersion: 10},
	}
}

// Each runs a subtest for every release.
func Each(t *testing.T, test func(*testing.T, Release)) {
	t.Helper()
	for _, r := range All() {
		t.Run(r.Number, func(t *testing.T) { test(t, r) })
	}
}
