//go:build full

package system

import (
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

func TestALargeImageIsStoredBeforeTheFirstPauseOfASandboxWithPeriodicSaves(t *testing.T) {
	t.Parallel()
	hub := registry.StartDistribution(t, nil)
	c := harness.Own(t, "--controls", "1", "--agents", "1", "--insecure-registry", hub.Host)
	busybox, err := images.BusyboxTar(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const mib, compression = 260, 64
	data := layers.Generated("data", mib, compression)
	image, err := registry.NewPusher(hub.Host).Push(t.Context(), "large", layers.Of(busybox), data)
	if err != nil {
		t.Fatal(err)
	}
	client := c.Client(t)
	unusedBytes := func() int64 {
		list, err := client.StoredImages(t.Context(), api.StoredImageOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return list.UnusedBytes
	}
	every := api.Duration(time.Hour)
	box, err := client.OpenSandbox(t.Context(), api.TaskRequest{Image: image, SaveEvery: &every})
	if err != nil {
		t.Fatal(err)
	}
	harness.Within(t, time.Minute, "the image is stored", func() bool { return unusedBytes() > mib<<20/compression })

	c.Script(t, `ecsctl exec $BOX touch /new; ecsctl pause $BOX >/dev/null`, "BOX="+box.ID()).Prints(t, "")
	if left := unusedBytes(); left != 0 {
		t.Errorf("the pause has not used %d bytes of the layers that were stored early", left)
	}
	c.Script(t, `ecsctl resume $BOX >/dev/null; ecsctl exec $BOX ls /new /data/sums`, "BOX="+box.ID()).
		Prints(t, "/data/sums\n/new\n")
}
