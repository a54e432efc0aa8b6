//go:build full

package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/internal/version"
	"ecs/test/compat/released/releases"
	current "ecs/test/harness/programs"
)

// programs are the programs of one version, in a directory.
type programs struct {
	version, dir string
	logVersion   uint32 // the newest that they know
}

func (p programs) path(name string) string { return filepath.Join(p.dir, name) }

// builder keeps the programs of other versions in a directory, so that Go links each of them once.
type builder struct{ dir string }

// source returns the directory to which released extracts a commit.
func (b *builder) source(commit string) string { return filepath.Join(b.dir, "source-"+commit) }

// released builds some programs of a release from the repository's history. "..." stands for all.
func (b *builder) released(ctx context.Context, r releases.Release, names ...string) (programs, error) {
	source := b.source(r.Commit)
	if _, err := os.Stat(source); err != nil {
		if err := checkOut(ctx, r.Commit, source); err != nil {
			return programs{}, err
		}
	}
	var packages []string
	for _, name := range names {
		packages = append(packages, "./cmd/"+name)
	}
	return b.build(ctx, source, r.Commit, r.LogVersion, packages...)
}

// today returns a copy of the programs of this working tree, which other tests have linked already.
func today(t *testing.T) programs {
	t.Helper()
	p := programs{version.String(), t.TempDir(), version.Log}
	if err := current.Install(life, p.dir, current.All...); err != nil {
		t.Fatal(err)
	}
	return p
}

// next builds the programs of this working tree as a version with a newer log version.
func (b *builder) next(ctx context.Context) (programs, error) {
	return b.build(ctx, "../../..", "next", version.Log+1, "-tags", "ecs_next_log_version", "./cmd/...")
}

// build inherits GOFLAGS, so that Go's cache has every package that is the same as in this working tree.
func (b *builder) build(ctx context.Context, source, name string, logVersion uint32, args ...string) (programs, error) {
	p := programs{name, filepath.Join(b.dir, name), logVersion}
	flags := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -X ecs/internal/version.linked=" + name, "-o", p.dir + "/"}
	cmd := exec.CommandContext(ctx, "go", append(flags, args...)...)
	cmd.Dir = source
	// The compiler is faster with fewer collections.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC="+cmp.Or(os.Getenv("GOGC"), "400"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return p, fmt.Errorf("build version %s: %w\n%s", name, err, out)
	}
	return p, nil
}

// checkOut extracts a release's files to a directory.
func checkOut(ctx context.Context, commit, dir string) error {
	archive := exec.CommandContext(ctx, "git", "-C", "../../..", "archive", commit)
	var files, said bytes.Buffer
	archive.Stdout, archive.Stderr = &files, &said
	if err := archive.Run(); err != nil {
		return fmt.Errorf("the released commit %s is not in this repository's history (in a shallow clone run: git fetch --unshallow): %w: %s",
			commit, err, strings.TrimSpace(said.String()))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	unpack := exec.CommandContext(ctx, "tar", "-x", "-C", dir)
	unpack.Stdin = &files
	if out, err := unpack.CombinedOutput(); err != nil {
		return fmt.Errorf("unpack the release: %w\n%s", err, out)
	}
	return nil
}
