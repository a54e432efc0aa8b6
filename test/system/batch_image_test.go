//go:build full

package system

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/test/fake/registry"
)

// pinnedBatch has the shell functions of TestABatchRunsOneDigest. begin returns when the first of nine items has ended,
// and the rate holds back the others until finish.
const pinnedBatch = `exec 2>>log
	trap '[ $? = 0 ] || cat log' EXIT
	set -e
	begin() {
		id=$(seq 9 | ecsctl batch run --detach --name pinned --rate 1/h --cpus 0.1 "$@")
		until ecsctl batch show "$id" | grep -q '1 succeeded'; do sleep 0.1; done
	}
	finish() {
		ecsctl batch update pinned --rate none >&2
		ecsctl batch results pinned | uniq -c | tr -s ' '
		ecsctl batch show pinned | sed -n 's/^Image digest:* *//p'
	}
	`

// TestABatchRunsOneDigest moves the tag of a running batch, in a real registry and in Docker Engine.
func TestABatchRunsOneDigest(t *testing.T) {
	t.Parallel()
	hub := registry.StartDistribution(t, nil)
	var imported []string
	t.Cleanup(func() { // It runs after the end of the cluster, whose warm containers use the images.
		removeImage(t, hub.Host+"/team/app")
		for _, id := range imported {
			if out, err := exec.Command("docker", "rmi", "-f", id).CombinedOutput(); err != nil {
				t.Errorf("docker rmi: %v %s", err, out)
			}
		}
	})
	r := &pageReader{cluster: ownCluster(t, "--controls", "1", "--agents", "2", "--zones", "a"), dir: t.TempDir()}
	path, err := exec.LookPath("busybox")
	if err != nil {
		t.Fatal(err)
	}
	busybox, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const program = ` /busybox sh -c '/busybox cat /version; /busybox test "$1" -lt "$(/busybox cat /below)"' sh`

	tag := hub.Host + "/team/app:1"
	push := func(version, below string) string {
		t.Helper()
		files := map[string][]byte{"/busybox": busybox, "/version": []byte(version + "\n"), "/below": []byte(below)}
		digest, err := registry.PushTo(t.Context(), tag, "", "", registry.Image{Files: files})
		if err != nil {
			t.Fatal(err)
		}
		return digest
	}
	for _, policy := range []string{"always", "missing"} {
		first := push("first-"+policy, "10")
		r.check(t, pinnedBatch+"begin --pull "+policy+" "+tag+program, "")
		push("second", "10")
		r.check(t, pinnedBatch+"ecsctl run --pull always "+tag+" /busybox cat /version; finish",
			"second\n 9 first-"+policy+"\n"+first+"\n")
	}

	broken := push("broken", "2")
	r.check(t, pinnedBatch+"seq 2 | ecsctl batch run --name pinned "+tag+program+" || echo failed", "broken\nbroken\nfailed\n")
	fixed := push("fixed", "10")
	r.check(t, pinnedBatch+"ecsctl batch retry pinned; ecsctl batch show pinned | grep -o 'sha256:[0-9a-f]*'",
		"fixed\n"+broken+"\n"+fixed+"\n")

	local := "ecs-test/pinned-" + strings.TrimPrefix(hub.Host, "127.0.0.1:")
	build := func(version string) string {
		t.Helper()
		r.save(t, "version", version+"\n")
		r.save(t, "below", "10")
		script := fmt.Sprintf("tar c version below -C %s busybox | docker import - %s", filepath.Dir(path), local)
		out, err := r.cluster.shell(r.dir)(t.Context(), "", script)
		if err != nil {
			t.Fatalf("import an image: %v: %s", err, out)
		}
		id := strings.TrimSpace(out)
		imported = append(imported, id)
		return id
	}
	first := build("first")
	r.check(t, pinnedBatch+"begin "+local+program, "")
	build("second")
	r.check(t, pinnedBatch+"ecsctl run "+local+" /busybox cat /version; finish", "second\n 9 first\n"+first+"\n")
}
