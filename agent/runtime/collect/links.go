package collect

import (
	"archive/tar"
	"context"
	"path"
	"slices"
	"strings"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
)

// maxLookups limits how many path elements are looked up while the symbolic links in one path are resolved. Each lookup
// is a call to the container engine.
const maxLookups = 100

// resolve follows all symbolic links in the path p inside the container, and returns the resulting path. It returns
// runtime.ErrNoPath if the target does not exist, or is not allowed as an output (such as "/" or a path in /proc).
func resolve(ctx context.Context, from Source, p string) (string, error) {
	resolved, rest := "/", strings.Split(p, "/")
	for lookups := 0; len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		next := path.Join(resolved, name)
		if name == "" || name == "." || name == ".." {
			resolved = next
			continue
		}
		lookups++
		forbidden := slices.Contains([]string{"/proc", "/sys", "/dev", initwire.Dir}, next)
		if lookups > maxLookups || forbidden {
			return "", runtime.ErrNoPath
		}
		target, err := readLink(ctx, from, next)
		switch {
		case err != nil:
			return "", err
		case target == "":
			resolved = next
			continue
		case path.IsAbs(target):
			resolved = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	if resolved == "/" {
		return "", runtime.ErrNoPath
	}
	return resolved, nil
}

// readLink returns the target of the symbolic link at p. It returns "" if p is not a symbolic link.
func readLink(ctx context.Context, from Source, p string) (string, error) {
	content, err := from.CopyOut(ctx, p)
	if err != nil {
		return "", err
	}
	defer content.Close() // An error from Close does not affect the data that has been read.
	h, err := tar.NewReader(content).Next()
	if err != nil || h.Typeflag != tar.TypeSymlink {
		return "", err
	}
	return h.Linkname, nil
}

// retarget returns the target that a symbolic link gets in the output tar.
//
// For example, a task requests "/out", which resolves to "/data/v2". The tar then stores the files of "/data/v2" under
// "/out". So retarget changes the link target "/data/v2/a" to "/out/a". A target outside "/data/v2" stays unchanged.
func retarget(link *tar.Header, resolved, requested string) string {
	target := link.Linkname
	// A relative target can leave the resolved directory and enter it again by name. For example, the link "/data/v2/a"
	// may point to "../v2/b". Make that target absolute ("/data/v2/b"), so that it is rewritten below. toParent is the
	// series of "../" that leads from the link to "/data".
	toParent := strings.Repeat("../", strings.Count(path.Clean(link.Name), "/"))
	rest, ok := strings.CutPrefix(target, toParent)
	if ok && resolved != requested && rest == path.Clean(rest) {
		target = path.Join(path.Dir(resolved), rest)
	}
	rest, ok = strings.CutPrefix(target, resolved)
	if ok && (rest == "" || rest[0] == '/') {
		return requested + rest
	}
	return link.Linkname
}
