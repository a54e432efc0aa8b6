package cluster

import (
	"testing"

	"ecs/test/fake/store"
)

// OwnWithStore is Own for a cluster with an S3 server as its object store, which the test can make fail.
func OwnWithStore(t *testing.T, flags ...string) (*Cluster, *store.Server) {
	t.Helper()
	server := store.New(t)
	return Own(t, append([]string{"--object-store", server.URL}, flags...)...), server
}
