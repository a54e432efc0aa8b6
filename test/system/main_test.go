//go:build full

// Package system holds the slow tests with real processes: those that need a cluster of their
// own, a browser, a registry or other programs.
package system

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

func ownCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	return &cluster{harness.Own(t, flags...)}
}
