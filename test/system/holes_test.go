//go:build full

package system

import (
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

func TestHolesStayHoles(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "2", "--runtime", "direct", "--set", "a2.runtime=docker")
	c.checkHoles(t)
	t.Run("in a volume of Docker Engine", c.checkHolesInAVolume)
}

func (c *cluster) checkHolesInAVolume(t *testing.T) {
	if err := images.EnsureTree(t.Context(), harness.Engine); err != nil {
		t.Fatal(err)
	}
	b := c.openBox(t, api.TaskRequest{Image: images.Tree, Placement: onNode("a2")})
	b.sh(t, "truncate -s 200M /srv/volume/sparse")
	for range 2 {
		b.pause(t)
		b.resume(t)
		b.sh(t, "echo a >>/srv/volume/sparse")
	}
	b.commitSmall(t, "volume")
}

// checkHoles needs a cluster whose agent a1 starts containers directly, and whose agent a2 leaves that to Docker
// Engine.
func (c *cluster) checkHoles(t *testing.T) {
	for node, other := range map[string]string{"a1": "a2", "a2": "a1"} {
		t.Run("an append within the disk limit on "+node, func(t *testing.T) {
			b := c.openBox(t, api.TaskRequest{Placement: onNode(node), Resources: api.Resources{Disk: 64 << 20}})
			b.sh(t, `set -e; truncate -s 200M /sparse; for file in /scattered /linked; do
				for at in $(seq 0 4 120); do echo $at | dd of=$file bs=1M seek=$at conv=notrunc status=none; done
			done; ln /linked /linked2; chmod 4755 /scattered; touch -d 2001-02-03 /scattered`)
			b.sh(t, "for i in $(seq 70); do echo $i >/small$i; done; truncate -s 9999999 /small*")
			const list = "stat -c '%s %a %h %Y' /scattered /linked; md5sum /scattered"
			want := b.sh(t, list)
			b.pause(t)
			b.resume(t)
			if got := b.sh(t, list); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			b.sh(t, "echo a | tee -a /sparse /scattered /linked /small*")
			// The image shows whether the holes were filled. In gVisor, stat cannot.
			b.commitSmall(t, "appended-"+node)
		})
		t.Run("huge holes on "+node, func(t *testing.T) { c.checkHugeHoles(t, node, other) })
	}
}

func (c *cluster) checkHugeHoles(t *testing.T, node, other string) {
	const list = `cd /holes && stat -c '%n %s %b %h %Y' * && head -c 6 start &&
		dd if=end bs=1M skip=1048576 status=none`
	b := c.openBox(t, api.TaskRequest{Placement: onNode(node)})
	check := func(when string, b box, want string) {
		t.Helper()
		if got := b.sh(t, list); got != want {
			t.Fatalf("%s, the files are\n%swant\n%s", when, got, want)
		}
	}
	// The second save has no holes, and the third has new ones. So a node reuses layers below layers of both kinds.
	var want string
	for _, script := range []string{
		`mkdir /holes; cd /holes; echo start >start; truncate -s 40G empty start; truncate -s 1024G end; echo end >>end
		ln end linked; head -c 100000 /dev/zero >zeros`,
		`echo plain >/holes/plain`,
		`echo more >>/holes/empty`,
	} {
		b.sh(t, "set -e; "+script)
		want = b.sh(t, list)
		b.pause(t)
		b.resume(t)
		check("after a resume", b, want)
	}

	forks, err := b.Fork(t.Context(), api.ForkRequest{Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	check("in a fork", box{Sandbox: forks[0]}, want)
	if err := forks[0].Kill(t.Context()); err != nil {
		t.Error(err)
	}
	image := b.commitSmall(t, "holes-"+node)
	elsewhere := c.openBox(t, api.TaskRequest{Image: image.Name, Placement: onNode(other)})
	check("on a node without the layers", elsewhere, want)
}

// commitSmall commits a sandbox whose files have little data.
func (b box) commitSmall(t *testing.T, name string) *api.StoredImage {
	t.Helper()
	image := b.commit(t, name)
	if image.UnpackedBytes > 20<<20 {
		t.Errorf("the image counts with %d bytes", image.UnpackedBytes)
	}
	return image
}
