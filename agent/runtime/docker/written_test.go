package docker

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/system"
	"golang.org/x/sys/unix"
)

const mounts = `24 1 254:0 / / rw,relatime - ext4 /dev/vda rw
60 24 7:0 / /data rw,relatime shared:9 - xfs /dev/loop0 rw,inode64,usrquota,prjquota
61 24 7:1 / /plain rw,relatime - xfs /dev/loop1 rw,inode64,noquota
62 60 7:2 / /data/in\040side rw - ext4 /dev/loop2 rw
70 1 0:55 / / rw - overlay overlay rw,lowerdir=/a:/b,upperdir=/up\054per/diff,workdir=/w
71 70 254:0 /var/lib/docker/volumes/v/_data /with\040space ro,relatime - ext4 /dev/vda rw
not a mount
`

func TestTheEngineLimitsTheDiskOnXFSWithProjectQuotas(t *testing.T) {
	for _, tt := range []struct {
		driver, dir string
		want        bool
	}{
		{"overlay2", "/data/docker", true},
		{"overlay2", "/data", true},
		{"vfs", "/data/docker", false},
		{"overlay2", "/data/in side/docker", false},
		{"overlay2", "/database", false},
		{"overlay2", "/plain/docker", false},
		{"overlay2", "/var/lib/docker", false},
	} {
		if got := canLimitDisk(tt.driver, tt.dir, mounts); got != tt.want {
			t.Errorf("%s in %s: got %v, want %v", tt.driver, tt.dir, got, tt.want)
		}
	}
}

func TestFilesOfContainersAreWhereTheImageStoreHasThem(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "config.toml")
	snapshotter := [][2]string{{"driver-type", "io.containerd.snapshotter.v1"}}
	const machines = "/run/containerd/containerd.sock"
	for _, tt := range []struct {
		containerd string
		status     [][2]string
		config     string
		want       string
	}{
		{machines, snapshotter, "version = 2\nroot = \"" + dir + "\" # large\n[plugins]\nroot = \"/\"\n", dir},
		{machines, snapshotter, "root = '/no/such/directory'\n", ""},
		{machines, nil, "root = '/'\n", ""},
		{"/var/run/docker/containerd/containerd.sock", snapshotter, "root = '/'\n", ""},
	} {
		if err := os.WriteFile(config, []byte(tt.config), 0o600); err != nil {
			t.Fatal(err)
		}
		info := system.Info{DockerRootDir: "/data", DriverStatus: tt.status, Containerd: &system.ContainerdInfo{Address: tt.containerd}}
		if got := layersDir(info, config); got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt, got, tt.want)
		}
	}
	if got := layersDir(system.Info{DriverStatus: snapshotter}, config); got != "" {
		t.Errorf("an engine that does not name its containerd: got %q, want none", got)
	}
}

func TestDiskUseCountsWhatFilesOccupy(t *testing.T) {
	root := t.TempDir()
	top := filepath.Join(root, "upper")
	write := func(name string, size int) {
		t.Helper()
		path := filepath.Join(top, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("a/b/file", 1_000_000)
	if err := os.Link(filepath.Join(top, "a/b/file"), filepath.Join(top, "again")); err != nil {
		t.Fatal(err)
	}
	write("sparse", 0)
	if err := os.Truncate(filepath.Join(top, "sparse"), 1<<40); err != nil {
		t.Fatal(err)
	}
	write("../outside", 5_000_000)
	for _, link := range []string{"out", "a/out"} {
		if err := os.Symlink(root, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mkfifo(filepath.Join(top, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{".", "out/upper", "pipe", "missing"} {
		var use diskUse
		if err := use.tree(t.Context(), top, name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if want := map[string]int64{".": 1_000_000}[name]; use.bytes < want || use.bytes > want+100_000 {
			t.Errorf("%s: got %d bytes, want about %d", name, use.bytes, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := new(diskUse).tree(ctx, top, "."); err == nil {
		t.Error("got no error after the end of the context")
	}
	deleted, err := os.Create(filepath.Join(top, "deleted"))
	if err != nil {
		t.Fatal(err)
	}
	defer deleted.Close()
	if _, err := deleted.WriteString(strings.Repeat("x", 3_000_000)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(deleted.Name()); err != nil {
		t.Fatal(err)
	}
	var use diskUse
	if use.deletedFiles(t.Context(), []int{os.Getpid()}); use.bytes < 3_000_000 {
		t.Errorf("got %d bytes in deleted files that are open, want 3000000", use.bytes)
	}
}
