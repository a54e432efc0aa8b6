//go:build full

package system

import (
	"testing"

	"ecs/test/fake/registry"
)

// TestImagesFromTheCommandLine uses the machine's docker program and its archives, with a key that may only run tasks.
func TestImagesFromTheCommandLine(t *testing.T) {
	t.Parallel()
	hub := registry.StartDistribution(t, map[string]string{"alice": "s3cret"})
	admin := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--default-registry", hub.Host)
	t.Cleanup(func() { removeImage(t, "ecs.internal/command-line") })
	user := admin.secondKey(t)
	user.Script(t, `set -e; echo built >file
		printf '%s\n' "FROM $IMAGE" 'COPY file /' 'COPY file /' 'ARG V' 'ENV V=$V' >Dockerfile
		name=$(ecsctl build -t command-line:1 --build-arg V=3 .)
		ecsctl run --with-registry-auth $name sh -c 'echo $(cat /file) $V' 2>&1
		docker save $name | gzip -1 | ecsctl images push - -t copy 2>&1 | cut -d ';' -f 1
		ecsctl images rm $name
		ecsctl images ls | cut -d ' ' -f 1
		ecsctl run copy true 2>&1 | grep -o 'runs as .*'
		echo a | ecsctl batch run copy echo 2>&1 | grep -o 'retry --image [^ ]*'

		box=$(ecsctl run -d --name box --label $GROUP ecs.internal/copy sleep 60)
		ecsctl exec box sh -c 'echo committed >/file'
		ecsctl run $(ecsctl commit box saved) cat /file`).Prints(t, `built 3
ecsctl: sent 0 layers (0 bytes)
ecs.internal/copy:latest
ecs.internal/command-line:1
STORED
ecs.internal/copy:latest
runs as ecs.internal/copy:latest
retry --image ecs.internal/copy:latest
committed
`)
	// An admin sees the image in the list, but could not run it.
	admin.Script(t, `ecsctl images ls --owner '*' | grep -c /copy:; ecsctl run copy true 2>&1 | grep -c -e '^ecsctl: image_' -e 'runs as'`).Prints(t, "1\n1\n")
}
