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

// touched lists the directories that are modified by the start of a container, even if its program writes nothing.
// Files such as /etc/hosts are created in /etc. Under gVisor, the initial working directory of PID 1
// (initwire.GVisorWorkdir) is created in /tmp.
var touched = []string{"etc", "tmp"}

// fileSystem gives access to the files and mounts of a running container, through the /proc entry of one of its
// processes.
type fileSystem struct {
	// pid identifies a process that sees the container's files. It is a PID in the host's namespace.
	pid    int
	mounts []mountinfo.Mount
}

// fileSystem returns the container's files and mounts. It returns runtime.ErrEnded if the container has ended.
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
	// The chosen process sees the same mounts as the task's program. The program can't have created a mount namespace
	// of its own, because it lacks the capability SYS_ADMIN.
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

// upperDir returns the overlay directory that holds the container's changes, or "" if the container's root is not an
// overlay mount. The path is not always absolute: for an image with many layers, it is relative to Docker's storage
// directory.
func (f fileSystem) upperDir() string { return f.rootMount().Option("upperdir") }

// otherMounts returns two lists of paths in the container. volumes lists the container's volumes. foreign lists the
// paths to leave out when the container is saved as an image. These are all mounts except the root and the volumes, and
// the paths that are created anew for every container (see the variable generated).
func (f fileSystem) otherMounts(dir Dir) (volumes, foreign []string, err error) {
	// The agent mounts dir in the container, and that mount must not be mistaken for a volume. It is recognized with
	// os.SameFile, because other signs are unreliable: a symbolic link in the image can redirect the mount point, and
	// under gVisor the mount is not read-only.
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
		if name == "" || isGenerated(name) {
			continue
		}
		// A writable mount that can't be inspected is treated as a volume. Saving it then reports the error, instead of
		// silently leaving out its files.
		if info, err := root.Lstat(name); m.Writable && (err != nil || info.IsDir() && !os.SameFile(info, agents)) {
			volumes = append(volumes, name)
		} else {
			foreign = append(foreign, name)
		}
	}
	return volumes, foreign, nil
}

// owners returns the mappings between the user and group IDs in the container and those on the host. Both are nil
// unless the container has its own user namespace, as with Docker's userns-remap.
func (f fileSystem) owners() (uids, gids savewriter.IDMap, err error) {
	// The errors are ignored. On a kernel without user namespaces both calls return "", which correctly counts as the
	// same namespace.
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
