//go:build engine || full

// Package integration tests real processes with a real Docker Engine, as a user would. Its tests
// share one cluster, and most are in the quick tier. Those that need a cluster of their own, a
// browser or other programs are in test/system.
package integration

import (
	"os"
	"testing"

	harness "ecs/test/harness/cluster"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// cluster adds the helpers that only the tests of this package need.
type cluster struct{ *harness.Cluster }

func sharedCluster(t *testing.T) *cluster {
	t.Helper()
	return &cluster{harness.Shared(t)}
}
