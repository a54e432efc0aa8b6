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

// retarget returns the target that a symbolic link gets in the archive of a task's result files. p is a path that the
// task has asked for, and the parameter real is the same path with its symbolic links resolved. The archive stores the
// files under p, so a link whose target begins with the resolved path would break. retarget replaces that beginning
// with p, and returns other targets unchanged. For example, if p is "/out" and resolves to "/data/v2", the target
// "/data/v2/a" becomes "/out/a".
func retarget(link *tar.Header, real, p string) string {
	target := link.Linkname
	// A relative target can also need rewriting. If real is "/data/v2", the link "v2/a" may point to "../v2/b". Such a
	// target is made absolute ("/data/v2/b"), so that the code below rewrites it. The variable up holds as many "../"
	// as lead from the link to the parent directory ("/data").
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
