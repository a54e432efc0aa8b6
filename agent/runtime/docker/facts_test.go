package docker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/system"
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
	machine := t.TempDir()
	if err := os.Mkdir(machine+"/hidden-by-the-unit", 0o700); err != nil {
		t.Fatal(err)
	}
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
		{machines, snapshotter, "root = '/hidden-by-the-unit'\n", "/hidden-by-the-unit"},
		{machines, nil, "root = '/'\n", ""},
		{"/var/run/docker/containerd/containerd.sock", snapshotter, "root = '/'\n", ""},
	} {
		if err := os.WriteFile(config, []byte(tt.config), 0o600); err != nil {
			t.Fatal(err)
		}
		info := system.Info{DockerRootDir: "/data", DriverStatus: tt.status, Containerd: &system.ContainerdInfo{Address: tt.containerd}}
		if got := layersDir(info, config, machine); got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt, got, tt.want)
		}
	}
	if got := layersDir(system.Info{DriverStatus: snapshotter}, config, machine); got != "" {
		t.Errorf("an engine that does not name its containerd: got %q, want none", got)
	}
}
