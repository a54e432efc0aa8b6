package fake

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"ecs/agent/runtime"
)

// files are the files that a program has written, by absolute and clean path.
type files struct {
	mu sync.Mutex
	at map[string]tar.Header
	of map[string][]byte // content of regular files

	saves int64 // how often they were saved
}

// put adds a file and its parent directories.
func (f *files) put(name string, h tar.Header, content []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at == nil {
		f.at, f.of = map[string]tar.Header{}, map[string][]byte{}
	}
	name = path.Clean("/" + name)
	for dir := path.Dir(name); dir != "/"; dir = path.Dir(dir) {
		if _, there := f.at[dir]; !there {
			f.at[dir] = tar.Header{Typeflag: tar.TypeDir, Mode: 0o755}
		}
	}
	h.Size = int64(len(content))
	f.at[name], f.of[name] = h, content
}

// missingDirectories adds a directory at each path at which nothing exists.
func (f *files) missingDirectories(paths []string) {
	for _, name := range paths {
		f.mu.Lock()
		_, there := f.at[name]
		f.mu.Unlock()
		if !there {
			f.put(name, tar.Header{Typeflag: tar.TypeDir, Mode: 0o755}, nil)
		}
	}
}

// unpack adds the files of a tar.
func (f *files) unpack(path string) error {
	sent, err := os.Open(path)
	if err != nil {
		return err
	}
	defer sent.Close()
	for in := tar.NewReader(sent); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		content, err := io.ReadAll(in)
		if err != nil {
			return err
		}
		f.put(h.Name, tar.Header{Typeflag: h.Typeflag, Mode: h.Mode, Linkname: h.Linkname}, content)
	}
}

// read returns the content of a regular file.
func (f *files) read(name string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if h, there := f.at[name]; !there || h.Typeflag != tar.TypeReg {
		return nil, fmt.Errorf("no file %s", name)
	}
	return f.of[name], nil
}

// Written implements runtime.Container.
func (h *handle) Written(ctx context.Context) (runtime.Written, error) {
	if err := h.call(ctx, 0); err != nil {
		return runtime.Written{}, fmt.Errorf("what the container has written: %w", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.removed {
		return runtime.Written{}, nil
	}
	return runtime.Written{Bytes: h.files.size()}, nil
}

// size returns the size of all files.
func (f *files) size() (bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, content := range f.of {
		bytes += int64(len(content))
	}
	return bytes
}

// pack returns a tar of the file or directory at a path.
func (f *files) pack(root string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, there := f.at[root]; !there || f.loopsLocked(root) {
		return nil, fmt.Errorf("copy from container: %w", runtime.ErrNoPath)
	}
	return f.tarLocked(root)
}

// tarLocked returns a tar of what is at a path, or of all files if that is empty.
func (f *files) tarLocked(root string) ([]byte, error) {
	var out bytes.Buffer
	to := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(f.at)) {
		if name != root && !strings.HasPrefix(name, root+"/") {
			continue
		}
		h := f.at[name]
		h.Name = path.Join(path.Base(root), name[len(root):])
		if h.Typeflag == tar.TypeDir {
			h.Name += "/"
		}
		if err := to.WriteHeader(&h); err != nil {
			return nil, err
		}
		if _, err := to.Write(f.of[name]); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), to.Close()
}

// loopsLocked reports whether a link leads into a loop of links.
func (f *files) loopsLocked(name string) bool {
	for range len(f.at) + 1 {
		h := f.at[name]
		if h.Typeflag != tar.TypeSymlink {
			return false
		}
		if !path.IsAbs(h.Linkname) {
			h.Linkname = path.Join(path.Dir(name), h.Linkname)
		}
		name = path.Clean(h.Linkname)
	}
	return true
}

// CopyOut implements runtime.Container.
func (h *handle) CopyOut(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := h.call(ctx, 0); err != nil {
		return nil, fmt.Errorf("copy from container: %w", err)
	}
	h.mu.Lock()
	removed := h.mu.removed
	h.mu.Unlock()
	if removed {
		return nil, fmt.Errorf("copy from container: %w", errRemoved)
	}
	content, err := h.files.pack(name)
	if err != nil {
		return nil, err
	}
	return io.NopCloser(&copying{h, ctx, bytes.NewReader(content)}), nil
}

// copying is a copy whose reads take as long as SlowCopy sets.
type copying struct {
	from *handle
	ctx  context.Context
	rest io.Reader
}

func (c *copying) Read(p []byte) (int, error) {
	if err := c.from.call(c.ctx, c.from.view.e.delays().copying); err != nil {
		return 0, err
	}
	return c.rest.Read(p)
}

// makeFile is a step that makes one file, directory or link.
func makeFile(kind byte) step {
	return func(_ context.Context, to stdio, args []string) (*runtime.Exit, error) {
		if len(args) == 0 {
			return nil, fmt.Errorf("no path")
		}
		h := tar.Header{Typeflag: kind, Mode: 0o644}
		var content []byte
		switch rest := strings.Join(args[1:], " "); kind {
		case tar.TypeReg:
			content = []byte(rest)
		case tar.TypeDir:
			h.Mode = 0o755
		case tar.TypeSymlink:
			h.Linkname = rest
		}
		to.files.put(args[0], h, content)
		return nil, nil
	}
}

// fill makes a file of that many bytes.
func fill(_ context.Context, to stdio, args []string) (*runtime.Exit, error) {
	if len(args) != 2 {
		return nil, fmt.Errorf("got %d words, want a path and a number", len(args))
	}
	n, err := number(args[1:])
	if err != nil {
		return nil, err
	}
	content := make([]byte, n)
	for i := range content {
		content[i] = byte(i % spewPeriod)
	}
	to.files.put(args[0], tar.Header{Typeflag: tar.TypeReg, Mode: 0o644}, content)
	return nil, nil
}
