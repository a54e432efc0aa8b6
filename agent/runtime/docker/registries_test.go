package docker_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"ecs/test/registry"
)

func TestPullSettingsAreTheEngines(t *testing.T) {
	if !apart(t, "--installed", "--insecure-registry=named.test:5000", "--insecure-registry=10.1.0.0/16", "--registry-mirror=http://127.0.0.1:1") {
		return
	}
	c := engine(t)
	got, err := newRuntime(t, c, newCluster(t, c), "n1", false).PullSettings(t.Context())
	if err != nil || !slices.Equal(got.Insecure, []string{"named.test:5000"}) || !slices.Equal(got.Mirrors, []string{"http://127.0.0.1:1/"}) ||
		!slices.Contains(got.InsecureNetworks, netip.MustParsePrefix("10.1.0.0/16")) {
		t.Errorf("got %+v, %v, want the registry, the network and the mirror of the engine's flags", got, err)
	}
}

func TestHoldsFindsTheRepositoryOfAPulledImage(t *testing.T) {
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	reg, host := standIn(t)
	ref := push(t, c, reg, host, "team/app", registry.Image{})
	if err := r.Pull(t.Context(), ref, nil, func() {}); err != nil {
		t.Fatal(err)
	}
	pulled, _, _ := strings.Cut(ref, "@")
	for repository, want := range map[string]bool{pulled: true, host + "/team": false, pulled + "2": false} {
		if got, err := r.Holds(t.Context(), repository); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", repository, got, err, want)
		}
	}
}
