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

// maxSteps limits how many names are looked up for one path, because each lookup is a call to the engine.
const maxSteps = 100

// resolve follows all symbolic links in p inside the container, and returns the resulting path. It returns
// runtime.ErrNoPath if p leads nowhere, or leads to a place that a task may not name as an output.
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

// readLink returns the target of a symbolic link, and "" for any other file.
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

// retarget returns the new target of a symbolic link, when the files at real are renamed to p in the tar. A target that
// refers to one of these files through the name real is renamed too. Any other target stays as it is.
func retarget(link *tar.Header, real, p string) string {
	target := link.Linkname
	// The link's name begins with the last element of real. A relative target that begins with the prefix up therefore
	// climbs to the parent directory of real.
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
