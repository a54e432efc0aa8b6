//go:build engine || full

package direct_test

import (
	"strings"
	"testing"

	"ecs/test/fake/registry"
)

func TestHasRepositoryFindsAPulledImage(t *testing.T) {
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	reg, host := fakeRegistry(t)
	ref := push(t, c, reg, host, "team/app", registry.Image{})
	if err := r.Pull(t.Context(), ref, nil, func(_, _ int64) {}); err != nil {
		t.Fatal(err)
	}
	pulled, _, _ := strings.Cut(ref, "@")
	for repository, want := range map[string]bool{pulled: true, host + "/team": false, pulled + "2": false} {
		if got, err := r.HasRepository(t.Context(), repository); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", repository, got, err, want)
		}
	}
}
