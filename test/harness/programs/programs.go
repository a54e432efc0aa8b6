// Package programs gives tests the programs of this working tree.
//
// The programs are linked once, below bin/, however many packages of tests need them.
// This package tells Go's test cache that a test depends on the programs' sources.
//
// # How the build stays quick
//
// The Makefile's comments explain its compiler flags. To build for a debugger, use a plain `go build`.
//
// Go recompiles a generic type in every package that uses it, even indirectly, so widely imported packages should
// hide such types behind interfaces (see `control/state/tree`). Give the tag `full` to a package that only the full
// tier needs. `GOFLAGS=-debug-actiongraph=FILE make build` records each package's compile time.
package programs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"ecs/test/harness/lock"
)

// All are the packages of the six programs of ECS.
var All = []string{"ecs/cmd/ecs-agent", "ecs/cmd/ecs-control", "ecs/cmd/ecs-fence", "ecs/cmd/ecs-helper", "ecs/cmd/ecs-init", "ecs/cmd/ecsctl"}

// Install builds the main packages with these import paths, unless they are up to date, and copies the
// programs into the existing directory dir. They are linked statically and without the race detector. The
// working directory must be inside this module, as it is in tests. If ECS_TEST_PROGRAMS names a directory
// with the six programs, they are copied from there.
//
// Call Install from a test and not from TestMain. Go's test cache records only the files that are used
// while tests run, so from TestMain it would miss changes in the programs' sources.
func Install(ctx context.Context, dir string, packages ...string) error {
	root, err := goCommand(ctx, "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return err
	}
	if err := dependOnSources(ctx, root, packages); err != nil {
		return err
	}
	unlock, err := lock.Take(ctx, "programs")
	if err != nil {
		return err
	}
	defer unlock()
	built := os.Getenv("ECS_TEST_PROGRAMS")
	if built == "" || slices.ContainsFunc(packages, func(p string) bool { return !slices.Contains(All, p) }) {
		built = filepath.Join(root, "bin", fmt.Sprint("test-", os.Geteuid())) // a user cannot replace those of root
		// Without -buildvcs=false the programs would contain the commit id, and be linked again after every commit.
		build := []string{"build", "-race=false", "-buildvcs=false", "-ldflags=-s -w", "-o", built + "/"}
		if _, err := goCommand(ctx, append(build, packages...)...); err != nil {
			return err
		}
	}
	// Another process copies them. If the test opened them itself, its cached result would depend on their
	// time of modification, which every build changes.
	var files []string
	for _, p := range packages {
		files = append(files, filepath.Join(built, path.Base(p)))
	}
	if out, err := exec.CommandContext(ctx, "install", append(files, dir)...).CombinedOutput(); err != nil {
		return fmt.Errorf("copy the programs to %s: %w: %s", dir, err, out)
	}
	return nil
}

// dependOnSources looks at every file of this module from which the packages are built. Go records which
// files a test looks at, and runs the test again when one of them has changed.
func dependOnSources(ctx context.Context, root string, packages []string) error {
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}` +
		`{{range .EmbedFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	list, err := goCommand(ctx, append([]string{"list", "-deps", "-f", files}, packages...)...)
	if err != nil {
		return err
	}
	for file := range strings.SplitSeq(list+"\n"+filepath.Join(root, "go.mod"), "\n") {
		if file == "" {
			continue
		}
		if _, err := os.Stat(file); err != nil {
			return err
		}
		// The time of a package's directory changes when a file is added to it.
		if dir := filepath.Dir(file); dir != root {
			if _, err := os.Stat(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// goCommand runs go and returns its output. It inherits GOFLAGS, so it finds the packages that were compiled for the test.
func goCommand(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, said.String())
	}
	return strings.TrimSpace(string(out)), nil
}
