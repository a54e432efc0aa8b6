//go:build full

package e2b

import (
	"net/http/httptest"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
)

func TestSandboxesArePausedAndForked(t *testing.T) {
	install(t)
	empty := httptest.NewServer(registry.New()) // a template that is missing would be pulled as an image
	t.Cleanup(empty.Close)
	c := harness.Own(t, "--agents", "2", "--agent-cpus", "4", "--default-registry", empty.Listener.Addr().String())
	setEverywhere(t, c, "e2b_image="+harness.Busybox, "e2b_memory=64MiB")
	runTests(t, c, "e2b-old", "pause")
	runTests(t, c, "e2b-new", "pause")

	key := harness.DecodeJSON[api.Key](t, []byte(ecsctlSays(t, c, true, "", "keys", "create", "--max-running", "2", "--json")))
	runTests(t, c.WithKey(key.ID, key.Secret), "e2b-new", "room")

	setEverywhere(t, c, "e2b_image="+withFakeApt(t, c), "allow_public_ports=true")
	runTests(t, c, "e2b", "frameworks")
}

// withFakeApt returns an image whose apt-get only notes its arguments. Mastra's default template installs packages,
// and the tests have no internet.
func withFakeApt(t *testing.T, c *harness.Cluster) string {
	const image = api.StoredImagePrefix + "with-apt:1"
	id := ecsctlSays(t, c, true, "", "run", "-d", "--idle", "--pull", "never", harness.Busybox)
	ecsctlSays(t, c, true, "", "exec", id, "sh", "-c", `printf '#!/bin/sh\necho "$@" >>/apt-get.log\n' >/bin/apt-get && chmod +x /bin/apt-get`)
	ecsctlSays(t, c, true, "", "commit", id, image)
	c.Cancel(t, 0, id)
	return image
}
