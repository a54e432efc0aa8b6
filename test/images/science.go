package images

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed" // for the hash of this file
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
	"ecs/test/harness/lock"
)

// Science is like Debian, and also has Debian's packages of pandas, matplotlib and IPython.
const Science = "ecs-test/science:1"

// scienceRecipe tells whether the image is outdated, so that this needs no download.
//
//go:embed science.go
var scienceRecipe []byte

// warmUp compiles the modules and lists the fonts, which would otherwise take seconds in each new container.
const warmUp = `import io, IPython, pandas, matplotlib.pyplot as p
IPython.InteractiveShell.instance(); t = pandas.DataFrame([1]); t.to_html(); t.plot(); p.savefig(io.BytesIO())`

// EnsureScience builds the image Science if it is missing or outdated. It downloads packages with apt-get and only
// unpacks them, because their installation would bring a gigabyte of dependencies.
func EnsureScience(ctx context.Context, c *client.Client) error {
	unlock, err := lock.Take(ctx, "science")
	if err != nil {
		return err
	}
	defer unlock()
	content := fmt.Sprintf("%x", sha256.Sum256(scienceRecipe))
	if old, err := c.ImageInspect(ctx, Science); err == nil && old.Config != nil && old.Config.Labels[contentLabel] == content {
		return nil
	}
	const cold = Science + "-cold"
	if err := build(ctx, c, spec{cold, []string{searchPath}, scienceFiles}); err != nil {
		return fmt.Errorf("build image %s: %w", Science, err)
	}
	defer c.ImageRemove(context.WithoutCancel(ctx), cold, image.RemoveOptions{})
	_, _ = c.ImageRemove(ctx, Science, image.RemoveOptions{PruneChildren: true}) // it may be missing or in use
	_, err = printedBy(ctx, "", "sh", "-ec", `id=$(docker create --network none "$1" python3 -c "$2"); trap 'docker rm -f $id' EXIT
		docker start -a $id; docker commit -c 'CMD ["bash"]' -c "LABEL $3" $id "$4"`, "sh", cold, warmUp, contentLabel+"="+content, Science)
	return err
}

func printedBy(ctx context.Context, dir, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr, cmd.Env = dir, &stderr, append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", program, err, &stderr)
	}
	return out, nil
}

var (
	// firstChoice matches a dependency in the output of apt-cache.
	firstChoice     = regexp.MustCompile(`Depends: ((?:lib|python3?-|fonts-dejavu)\S+)`)
	needlessPackage = regexp.MustCompile(`^(libc6|libjs-.*|libpython.*|.*-dev|python3-(scipy|sympy|ufolib2|lxml|fs|jedi|tk|pil.imagetk))$`)
	needlessFile    = regexp.MustCompile(`^/usr/share/(doc|man|locale)/|/tests/|\.a$`)
	// alternativeFile matches the libraries that an installation would link into the search path.
	alternativeFile = regexp.MustCompile(`/(blas|lapack)/lib\w+\.so\.3$`)
)

func sciencePackages(ctx context.Context) ([]string, error) {
	all := []string{"python3-pandas", "python3-matplotlib", "python3-ipython", "tzdata"}
	for done := 0; done < len(all); {
		out, err := printedBy(ctx, "", "apt-cache", append([]string{"depends", "--important", "-o", "APT::Cache::ShowOnlyFirstOr=true"}, all[done:]...)...)
		if err != nil {
			return nil, fmt.Errorf("it needs the lists of packages; run apt-get update: %w", err)
		}
		done = len(all)
		for _, found := range firstChoice.FindAllStringSubmatch(string(out), -1) {
			if name := found[1]; !needlessPackage.MatchString(name) && !slices.Contains(all, name) {
				all = append(all, name)
			}
		}
	}
	return all, nil
}

func scienceFiles(ctx context.Context) ([]rootfs.Entry, error) {
	packages, err := sciencePackages(ctx)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "ecs-science-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if _, err := printedBy(ctx, dir, "apt-get", append([]string{"download", "-o", "Acquire::Retries=3"}, packages...)...); err != nil {
		return nil, err
	}
	files, err := debianFiles(ctx)
	if err != nil {
		return nil, err
	}
	downloaded, _ := filepath.Glob(filepath.Join(dir, "*.deb")) // the pattern is valid
	for _, name := range downloaded {
		if files, err = appendPackage(ctx, files, name); err != nil {
			return nil, err
		}
	}
	return withoutRepeats(files), nil
}

// withoutRepeats keeps the first file of each name.
func withoutRepeats(files []rootfs.Entry) []rootfs.Entry {
	known := map[string]bool{}
	return slices.DeleteFunc(files, func(e rootfs.Entry) (again bool) {
		again, known[e.Name()] = known[e.Name()], true
		return again
	})
}

func appendPackage(ctx context.Context, files []rootfs.Entry, deb string) ([]rootfs.Entry, error) {
	archive, err := printedBy(ctx, "", "dpkg-deb", "--fsys-tarfile", deb)
	if err != nil {
		return nil, err
	}
	for entries := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := entries.Next()
		if err == io.EOF {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		full := path.Join("/", h.Name)
		name := belowUsr(full)
		if strings.HasPrefix(full, "/etc/") {
			name = full[1:]
		}
		switch {
		case needlessFile.MatchString(full):
		case alternativeFile.MatchString(full):
			files = append(files, rootfs.Link(path.Join(name, "../..", path.Base(name)), path.Join(path.Dir(full), h.Linkname)))
		case h.Typeflag == tar.TypeSymlink:
			files = append(files, rootfs.Link(name, h.Linkname))
		case h.Typeflag == tar.TypeReg:
			content := make([]byte, h.Size)
			if _, err := io.ReadFull(entries, content); err != nil {
				return nil, err
			}
			files = append(files, rootfs.File(name, h.Mode, content))
		}
	}
}
