package images

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/test/harness/lock"
)

// Large is an image of the size that users bring: Debian 12 with pandas, gcc and Node.js, in one layer of
// more than 1 GB and 40,000 files. Only the long tests and the benchmark may use it.
const Large = "ecs-test/large:1"

var largeRecipe = []string{"--quiet", "--variant=apt", "--format=tar", "--dpkgopt=force-unsafe-io", `--aptopt=Acquire::Languages "none"`,
	"--include=build-essential,ca-certificates,curl,git,nodejs,procps,python3-matplotlib,python3-pandas,python3-scipy,sudo", "bookworm"}

// EnsureLarge gives an engine the image Large if it is missing or outdated. The first call in a clone
// takes minutes and needs root. Later ones import the archive that it has left in bin/images.
func EnsureLarge(ctx context.Context, c *client.Client) error {
	unlock, err := lock.Take(ctx, "large")
	if err != nil {
		return err
	}
	defer unlock()
	content := largeContent()
	if old, err := c.ImageInspect(ctx, Large); err == nil && old.Config != nil && old.Config.Labels[contentLabel] == content {
		return nil
	}
	archive, err := largeArchive(ctx, content)
	if err != nil {
		return fmt.Errorf("build image %s: %w", Large, err)
	}
	_, _ = c.ImageRemove(ctx, Large, image.RemoveOptions{}) // it may be missing or in use
	_, err = printedBy(ctx, "", "docker", "--host", c.DaemonHost(), "import", "-c", searchPath, "-c", `CMD ["bash"]`, "-c", "LABEL "+contentLabel+"="+content, archive, Large)
	return err
}

func largeContent() string {
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Appendf(nil, "%q", largeRecipe)))
}

// LargeArchive returns the path of a tar with the files of Large. It needs no engine, but is otherwise like EnsureLarge.
func LargeArchive(ctx context.Context) (string, error) {
	unlock, err := lock.Take(ctx, "large")
	if err != nil {
		return "", err
	}
	defer unlock()
	return largeArchive(ctx, largeContent())
}

// largeArchive returns the path of the image's files, and makes them unless an earlier run has.
func largeArchive(ctx context.Context, content string) (string, error) {
	module, err := printedBy(ctx, "", "go", "env", "GOMOD")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(filepath.Dir(string(module)), "bin", "images", "large")
	archive, partial := filepath.Join(dir, content+".tar"), filepath.Join(dir, "partial")
	if _, err := os.Stat(archive); err == nil {
		return archive, nil
	}
	build, err := Bootstrap(ctx, largeRecipe, partial)
	if err := errors.Join(err, os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return "", err
	}
	if said, err := build.CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("mmdebstrap: %w: %s", err, said), os.RemoveAll(dir))
	}
	return archive, os.Rename(partial, archive)
}

// Bootstrap returns a command that installs Debian into the tar archive target, or into its stdout for "-".
// recipe has the arguments of mmdebstrap up to the release. The command uses the same mirror as this machine's apt, if that has one of Debian.
func Bootstrap(ctx context.Context, recipe []string, target string) (*exec.Cmd, error) {
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		return nil, errors.New("mmdebstrap is missing; run: test/scripts/setup/tools.sh mmdebstrap")
	}
	args := append(slices.Clone(recipe), target)
	mirrors, _ := printedBy(ctx, "", "apt-get", "indextargets", "--format", "$(REPO_URI)") // without one, mmdebstrap uses its default
	for uri := range strings.FieldsSeq(string(mirrors)) {
		if strings.HasSuffix(strings.TrimSuffix(uri, "/"), "/debian") {
			args = append(args, uri)
			break
		}
	}
	build := exec.CommandContext(ctx, "mmdebstrap", args...)
	// It removes its files when it is interrupted.
	build.Cancel, build.WaitDelay = func() error { return build.Process.Signal(os.Interrupt) }, 30*time.Second
	return build, nil
}
