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

// maxSteps limits how many path elements are looked up while the symbolic links in one path are resolved. Each lookup
// is a call to the container engine.
const maxSteps = 100

// resolve follows all symbolic links in the path p inside the container, and returns the resulting path. It returns
// runtime.ErrNoPath if the target does not exist, or is not allowed as an output (such as "/" or a path in /proc).
func resolve(ctx context.Context, from Source, p string) (string, error) {
	real, rest := "/", strings.Split(p, "/")
	for steps := 0; len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		next := path.Join(real, name)
		if name == "" || name == "." || name == ".." {
			real = next
			continue
		}
		steps++
		forbidden := slices.Contains([]string{"/proc", "/sys", "/dev", initwire.Dir}, next)
		if steps > maxSteps || forbidden {
			return "", runtime.ErrNoPath
		}
		target, err := readLink(ctx, from, next)
		switch {
		case err != nil:
			return "", err
		case target == "":
			real = next
			continue
		case path.IsAbs(target):
			real = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	if real == "/" {
		return "", runtime.ErrNoPath
	}
	return real, nil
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

// retarget returns the target to store in the tar for a symbolic link. The files at the container path real are stored
// under the path p, so a target that leads through real would break. retarget replaces real with p in such a target.
// For example, if real is "/data/v2" and p is "/out", the target "/data/v2/a" becomes "/out/a". A target that does not
// name real is returned unchanged.
func retarget(link *tar.Header, real, p string) string {
	target := link.Linkname
	// A relative target can name the old directory too: if real is "/data/v2", the link "v2/a" may point to "../v2/b".
	// Such a target is made absolute ("/data/v2/b"), so that the code below rewrites it. up is the run of "../" that
	// leads from the link to the parent of real.
	up := strings.Repeat("../", strings.Count(path.Clean(link.Name), "/"))
	rest, ok := strings.CutPrefix(target, up)
	if ok && real != p && rest == path.Clean(rest) {
		target = path.Join(path.Dir(real), rest)
	}
	rest, ok = strings.CutPrefix(target, real)
	if ok && (rest == "" || rest[0] == '/') {
		return p + rest
	}
	return link.Linkname
}
