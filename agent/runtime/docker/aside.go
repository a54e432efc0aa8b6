package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io/fs"

	"github.com/containerd/errdefs"
	engineapi "github.com/docker/docker/api/types/container"

	"ecs/agent/runtime/container/initwire"
)

// setAside prepares a created container of a resumed sandbox, so that none of the sandbox's files prevents its start.
// initwire.Aside explains how. If gVisor is true, setAside also creates initwire.GVisorWorkdir.
func (e *Engine) setAside(ctx context.Context, id string, gVisor bool) error {
	var entries []*tar.Header
	for _, path := range initwire.AccountFiles {
		found, exists, err := e.lstat(ctx, id, path)
		if err != nil {
			return err
		}
		if exists && !initwire.IsPlainAccountFile(found.Mode, found.Size) {
			empty := &tar.Header{Typeflag: tar.TypeReg, Name: path[1:], Mode: 0o644}
			entries = append(entries, asideEntry(path, found), empty)
		}
	}
	if gVisor {
		found, exists, err := e.lstat(ctx, id, initwire.Tmp)
		if err != nil {
			return err
		}
		if exists && !found.Mode.IsDir() {
			empty := &tar.Header{Typeflag: tar.TypeDir, Name: initwire.Tmp[1:], Mode: 0o755}
			entries = append(entries, asideEntry(initwire.Tmp, found), empty)
		}
		entries = append(entries, &tar.Header{Typeflag: tar.TypeDir, Name: initwire.GVisorWorkdir[1:], Mode: 0o755})
	}
	return e.unpack(ctx, id, entries)
}

// asideEntry returns the tar entry that gives a file its second name. The engine cannot rename files, so a directory
// loses its content.
func asideEntry(path string, found engineapi.PathStat) *tar.Header {
	h := &tar.Header{Name: initwire.Aside(path)[1:], Mode: int64(found.Mode.Perm()), ModTime: found.Mtime}
	if found.Mode.IsDir() {
		h.Typeflag = tar.TypeDir
	} else {
		h.Typeflag = tar.TypeLink
		h.Linkname = path[1:]
	}
	return h
}

// lstat describes the file at a path in a container, without following a symbolic link at that path.
func (e *Engine) lstat(ctx context.Context, id, path string) (found engineapi.PathStat, exists bool, err error) {
	err = e.call(ctx, "stat", longCall, func(ctx context.Context) (err error) {
		found, err = e.client.ContainerStatPath(ctx, id, path)
		return err
	})
	switch {
	case errdefs.IsNotFound(err):
		return found, false, nil
	case errdefs.IsInternal(err):
		// The engine also resolves a link's target, and fails without a message if the link leads into a loop.
		return engineapi.PathStat{Mode: fs.ModeSymlink | 0o644}, true, nil
	case err != nil:
		return found, false, fmt.Errorf("inspect %s in the container: %w", path, err)
	}
	return found, true, nil
}

// unpack creates empty files in a container. They replace whatever is at their paths.
func (e *Engine) unpack(ctx context.Context, id string, entries []*tar.Header) error {
	if len(entries) == 0 {
		return nil
	}
	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	for _, h := range entries {
		if err := out.WriteHeader(h); err != nil {
			return err
		}
	}
	if err := out.Close(); err != nil {
		return err
	}
	return e.call(ctx, "copy_to", longCall, func(ctx context.Context) error {
		replace := engineapi.CopyToContainerOptions{AllowOverwriteDirWithFile: true}
		return e.client.CopyToContainer(ctx, id, "/", &archive, replace)
	})
}
