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

// maxSteps limits the names that are looked up for one path, because each is a call to the engine.
const maxSteps = 100

// resolve returns the path without symbolic links that p leads to in the container. The error is
// runtime.ErrNoPath if that is nothing, or a place that a task can't name as an output either.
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
		if steps++; steps > maxSteps || slices.Contains([]string{"/proc", "/sys", "/dev", initwire.Dir}, next) {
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

// readLink returns the target of a symbolic link, and "" for any other file.
func readLink(ctx context.Context, from Source, p string) (string, error) {
	content, err := from.CopyOut(ctx, p)
	if err != nil {
		return "", err
	}
	defer content.Close() // its error does not matter any more
	h, err := tar.NewReader(content).Next()
	if err != nil || h.Typeflag != tar.TypeSymlink {
		return "", err
	}
	return h.Linkname, nil
}

// retarget returns the target for a link among files that are moved from real to p. If the target
// reaches one of these files through the name real, it moves with them.
func retarget(link *tar.Header, real, p string) string {
	target := link.Linkname
	// The link's name begins with the last element of real, which a target leaves with that many steps up.
	up := strings.Repeat("../", strings.Count(path.Clean(link.Name), "/"))
	if rest, ok := strings.CutPrefix(target, up); ok && real != p && rest == path.Clean(rest) {
		target = path.Join(path.Dir(real), rest)
	}
	if rest, ok := strings.CutPrefix(target, real); ok && (rest == "" || rest[0] == '/') {
		return p + rest
	}
	return link.Linkname
}
