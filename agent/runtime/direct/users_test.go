//go:build full

package direct_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"testing"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/ops/package/rootfs"
)

// imageWithUsers imports an image that has USER app, and a WORKDIR that does not exist.
func imageWithUsers(t *testing.T, c *client.Client) runtime.Image {
	const passwd = "root:x:0:0::/root:/bin/sh\napp:x:1000:100::/home/app:/bin/sh\nmember:x:1001:101::/:/bin/sh\n"
	const group = "root:x:0:\nusers:x:100:\nmember:x:101:member\naudio:x:29:app,member\nstaff:x:50:root\n"
	busybox, err := os.ReadFile("/bin/busybox")
	if err != nil {
		t.Fatal(err)
	}
	files, err := rootfs.Pack([]rootfs.Entry{
		rootfs.Dir("bin", 0o755), rootfs.File("bin/busybox", 0o755, busybox), rootfs.Link("bin/sh", "busybox"),
		rootfs.Dir("etc", 0o755),
		rootfs.File("etc/passwd", 0o644, []byte(passwd)), rootfs.File("etc/group", 0o644, []byte(group)),
		rootfs.Dir("shared", 0o2775).Of(1000), rootfs.Link("shared/current", "../releases/1"),
	})
	if err != nil {
		t.Fatal(err)
	}
	name := "ecs-test/users:" + newCluster(t, c)
	load := exec.CommandContext(t.Context(), "docker", "--host", c.DaemonHost(), "import",
		"--change", "USER app", "--change", "WORKDIR /new/deep", "-", name)
	load.Stdin = bytes.NewReader(files)
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() {
		if _, err := c.ImageRemove(context.Background(), name, image.RemoveOptions{}); err != nil {
			t.Error(err)
		}
	})
	return imageOf(t, c, name)
}

func TestUsersAndWorkingDirectoriesAreThoseOfDockerRun(t *testing.T) {
	t.Parallel()
	// Some releases of runc list a group twice, and others do not.
	const view = `echo $(busybox id -u) $(busybox id -g) $HOME $(pwd -P)
		busybox grep ^Groups /proc/self/status | busybox xargs -n 1 | busybox sort -u | busybox xargs
		busybox stat -c %n:%a:%u:%g . ..`
	c := engine(t)
	img := imageWithUsers(t, c)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	sandbox := openBox(t, r, img, task.Spec{Idle: true})
	for _, spec := range []task.Spec{
		{},
		{User: "root"},
		{User: "1001"},
		{User: "4242"},
		{User: "app:staff"},
		{User: "7:8", Workdir: "/other/deep"},
		{Workdir: "/shared/new/deep"},
		{Workdir: "/shared/current"},
	} {
		oracle := exec.CommandContext(t.Context(), "docker", "--host", c.DaemonHost(), "run", "--rm", "--network=none",
			"--user="+spec.User, "--workdir="+spec.Workdir, img.ID, "sh", "-c", view)
		oracle.Stderr = t.Output()
		want, err := oracle.Output()
		if err != nil {
			t.Fatalf("docker run with user %q in %q: %v", spec.User, spec.Workdir, err)
		}
		spec.Command = []string{"sh", "-c", view}
		got := runRequest(t, r, requestOf(img, spec))
		if got.err != nil || got.stdout != string(want) {
			t.Errorf("user %q in %q: got %q and %v, want %q", spec.User, spec.Workdir, got.stdout, got.err, want)
		}
		if spec.Workdir == "" {
			command := shell(view)
			command.User = spec.User
			sandbox.expect(command, string(want))
		}
	}
}
