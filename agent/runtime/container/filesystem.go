package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/mountinfo"
	"ecs/agent/runtime/savewriter"
	"ecs/internal/cgroup"
)

// generated lists the paths that are created anew for every container. They are relative to the container's root.
var generated = []string{initwire.Dir[1:], ".dockerenv", "dev", "proc", "sys", "etc/hosts", "etc/hostname", "etc/resolv.conf"}

// touched lists the directories that a start modifies, because they contain generated files or initwire.GVisorWorkdir.
var touched = []string{"etc", "tmp"}

// fileSystem is the view that a running container has of its files.
type fileSystem struct {
	pid    int // pid identifies a process that has this view.
	mounts []mountinfo.Mount
}

// fileSystem returns the container's view of its files, or runtime.ErrEnded if the container has ended.
func (p *processes) fileSystem() (fileSystem, error) {
	pids, err := cgroup.Pids(p.cgroup)
	if err != nil {
		return fileSystem{}, err
	}
	return p.fileSystemAmong(pids)
}

func (p *processes) fileSystemAmong(pids []int) (fileSystem, error) {
	i := slices.IndexFunc(pids, p.hasMounts)
	if i < 0 {
		return fileSystem{}, runtime.ErrEnded
	}
	// This process sees the same mounts as the program. The program can't create its own mount namespace, because that
	// needs SYS_ADMIN.
	f := fileSystem{pid: pids[i]}
	text, err := os.ReadFile(f.path("mountinfo"))
	f.mounts = mountinfo.Parse(string(text))
	return f, err
}

func (f fileSystem) path(name string) string { return fmt.Sprintf("/proc/%d/%s", f.pid, name) }

func (f fileSystem) rootMount() (root mountinfo.Mount) {
	for _, m := range f.mounts {
		if m.Point == "/" {
			root = m
		}
	}
	return root
}

// upperDir returns the overlay directory that holds the container's changes. The path may be relative. It is "" if the
// container's root is not an overlay mount.
func (f fileSystem) upperDir() string { return f.rootMount().Option("upperdir") }

// otherMounts returns the paths of the container's volumes. In foreign it returns the paths that do not belong in a
// saved image, which are the generated paths and the remaining mounts.
func (f fileSystem) otherMounts(dir Dir) (volumes, foreign []string, err error) {
	// The mount of the container's directory must not be taken for a volume, so it is recognized with os.SameFile. Its
	// path is unreliable, because a symbolic link in the image can move it away from initwire.Dir. The mount may also
	// be writable, because gVisor's file server can write to it.
	agents, err := os.Stat(dir.Path)
	if err != nil {
		return nil, nil, err
	}
	root, err := os.OpenRoot(f.path("root"))
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()
	foreign = slices.Clone(generated)
	for _, m := range f.mounts {
		name := strings.TrimPrefix(m.Point, "/")
		if top, _, _ := strings.Cut(name, "/"); name == "" || slices.Contains(generated, top) {
			continue
		}
		// If Lstat fails for a writable mount, the mount counts as a volume, and saving the volume reports the error.
		if info, err := root.Lstat(name); m.Writable && (err != nil || info.IsDir() && !os.SameFile(info, agents)) {
			volumes = append(volumes, name)
		} else {
			foreign = append(foreign, name)
		}
	}
	return volumes, foreign, nil
}

// owners returns the maps by which the engine's userns-remap shifts the container's user and group IDs.
func (f fileSystem) owners() (uids, gids savewriter.IDMap, err error) {
	// On a kernel without user namespaces, both Readlink calls fail, and their empty results are equal.
	own, _ := os.Readlink("/proc/self/ns/user")
	if its, _ := os.Readlink(f.path("ns/user")); its == own {
		return nil, nil, nil
	}
	read := func(name string) savewriter.IDMap {
		text, unread := os.ReadFile(f.path(name))
		ids, invalid := savewriter.ParseIDMap(string(text))
		err = errors.Join(err, unread, invalid)
		return ids
	}
	uids, gids = read("uid_map"), read("gid_map")
	return uids, gids, err
}

// ImageDirs implements runtime.Layered.
func (c *container) ImageDirs(ctx context.Context) []string {
	files, err := c.procs.fileSystem()
	if err != nil || files.upperDir() == "" {
		return nil
	}
	layers, err := c.backend.Layers(ctx, files.rootMount())
	if err != nil {
		return nil
	}
	return layers.ImageDirs()
}
