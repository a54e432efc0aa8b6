//go:build engine || full

package integration

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"ecs/ops/package/shipped"
	harness "ecs/test/harness/cluster"
)

// All other tests would also pass on a cluster that users do not run.
func TestTheClusterIsLikeAnInstallation(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	resp, err := c.HTTP.Get(c.Endpoints[0] + "/docs")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if want := os.Getenv("ECS_TEST_TLS") != "false"; (resp.TLS != nil && resp.ProtoMajor == 2) != want {
		t.Errorf("%s speaks %s, want TLS with HTTP/2: %t", c.Endpoints[0], resp.Proto, want)
	}
	if store, err := c.Client(t).ObjectStore(t.Context()); err != nil || store.URL == "" {
		t.Errorf("got %+v, %v, want an object store", store, err)
	}
	var agent map[string]any
	text, err := os.ReadFile(filepath.Join(c.Dir, "a1", "config.yaml"))
	if err = cmp.Or(err, yaml.Unmarshal(text, &agent)); err != nil || agent["runtime"] != harness.Runtime() ||
		agent["warm_count"] != shipped.WarmCount {
		t.Errorf("got %v, %v, want the runtime and the warm containers of the package", agent, err)
	}
}

// Such a file travels on a connection of its own, which has to agree on its protocol with the control node.
func TestALargeFileIsUploaded(t *testing.T) {
	t.Parallel()
	got := sharedCluster(t).inScript(t, `head -c 3000000 /dev/urandom >big; sha256sum big >sum
		ecsctl run --file big:/big --file sum:/sum $image sha256sum -c /sum`)
	if !strings.Contains(got, "big: OK\n") {
		t.Errorf("got %q, want the same file in the container", got)
	}
}
