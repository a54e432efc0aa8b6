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

// generated are the paths that every container gets anew, relative to its root.
var generated = []string{initwire.Dir[1:], ".dockerenv", "dev", "proc", "sys", "etc/hosts", "etc/hostname", "etc/resolv.conf"}

// touched are the directories that have generated files or initwire.GVisorWorkdir.
var touched = []string{"etc", "tmp"}

// fileSystem is the view that a running container has of its files.
type fileSystem struct {
	pid    int // of a process that has this view
	mounts []mountinfo.Mount
}

// fileSystem returns runtime.ErrEnded if the container has ended.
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
	// A program can't have a mount namespace of its own, because that needs SYS_ADMIN.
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

// upperDir returns the directory of the container's changes, which may be relative, or "" if its root is no overlay.
func (f fileSystem) upperDir() string { return f.rootMount().Option("upperdir") }

// otherMounts returns the paths of the volumes, and those of all that does not belong into an image.
func (f fileSystem) otherMounts(dir Dir) (volumes, foreign []string, err error) {
	// A link in the image can move this directory away from initwire.Dir, and gVisor's file server can write to it.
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
		if info, err := root.Lstat(name); m.Writable && (err != nil || info.IsDir() && !os.SameFile(info, agents)) { // saving it reports the error
			volumes = append(volumes, name)
		} else {
			foreign = append(foreign, name)
		}
	}
	return volumes, foreign, nil
}

// owners returns how the engine's userns-remap has shifted users and groups.
func (f fileSystem) owners() (uids, gids savewriter.IDMap, err error) {
	own, _ := os.Readlink("/proc/self/ns/user") // a kernel without user namespaces has neither link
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
