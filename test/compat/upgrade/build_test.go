//go:build full

package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"ecs/internal/version"
	"ecs/test/compat/released/releases"
)

// programs are the programs of one version, in a directory.
type programs struct {
	version, dir string
	logVersion   uint32 // the newest that they know
}

func (p programs) path(name string) string { return filepath.Join(p.dir, name) }

// builder builds each version once.
type builder struct {
	dir  string
	made map[string]programs
}

// released builds a release from the repository's history.
func (b *builder) released(ctx context.Context, r releases.Release) (programs, error) {
	source := filepath.Join(b.dir, "source-"+r.Commit)
	if _, err := os.Stat(source); err != nil {
		if err := checkOut(ctx, r.Commit, source); err != nil {
			return programs{}, err
		}
	}
	return b.build(ctx, source, r.Commit, r.LogVersion)
}

// today builds the programs of this working tree.
func (b *builder) today(ctx context.Context) (programs, error) {
	return b.build(ctx, "../../..", "today", version.Log)
}

// next builds them as a version with a newer log version.
func (b *builder) next(ctx context.Context) (programs, error) {
	return b.build(ctx, "../../..", "next", version.Log+1, "-tags", "ecs_next_log_version")
}

func (b *builder) build(ctx context.Context, source, name string, logVersion uint32, flags ...string) (programs, error) {
	if p, made := b.made[name]; made {
		return p, nil
	}
	p := programs{name, filepath.Join(b.dir, name), logVersion}
	// The same flag as in make build, so that the build cache is used.
	args := append([]string{"build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -X ecs/internal/version.linked=" + name, "-o", p.dir + "/"}, flags...)
	cmd := exec.CommandContext(ctx, "go", append(args, "./cmd/...")...)
	cmd.Dir = source
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC=400") // the compiler is faster with fewer collections
	if out, err := cmd.CombinedOutput(); err != nil {
		return p, fmt.Errorf("build version %s: %w\n%s", name, err, out)
	}
	if b.made == nil {
		b.made = make(map[string]programs)
	}
	b.made[name] = p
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
