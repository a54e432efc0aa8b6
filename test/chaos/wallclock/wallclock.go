// Package wallclock builds Go programs whose wall clock can be set from outside while they run.
//
// Linux has one wall clock for all processes, which a test must not touch, and Go programs read
// it without the C library, so no preloaded library can change it. Instead the programs are linked
// with a package time that gets the time from package shifted. As with a real jump, the monotonic
// clock and timers are not affected. Unlike with a real one, the times of files are not affected
// either.
//
// Only the linker sees the changed package. If the compiler saw it, it would compile nearly all
// other packages again, which takes minutes. The linker verifies that the change leaves the
// package's interface as it was.
package wallclock

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"ecs/test/chaos/wallclock/shifted"
)

const (
	shiftedPackage = "ecs/test/chaos/wallclock/shifted"
	// directive is the line of package time that names its source of the time.
	directive = "//go:linkname runtimeNow\n"
)

// Build builds main packages into the directory bin, so that they follow a Clock. The map sources has
// texts that replace source files, by the files' paths.
func Build(ctx context.Context, bin string, sources map[string]string, packages ...string) error {
	dir, err := os.MkdirTemp(filepath.Dir(bin), "wallclock")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b := builder{dir: dir}
	changed, err := b.compileTime(ctx)
	if err != nil {
		return fmt.Errorf("change package time: %w", err)
	}
	dirs, err := goTool(ctx, slices.Concat([]string{"list", "-f", "{{.Dir}}"}, packages)...)
	if err != nil {
		return err
	}
	texts := make(map[string]string)
	maps.Copy(texts, sources)
	for main := range strings.Lines(dirs) {
		texts[filepath.Join(strings.TrimSpace(main), "chaos_clock.go")] = fmt.Sprintf("package main\n\nimport _ %q\n", shiftedPackage)
	}
	overlay, err := b.overlay(texts)
	if err != nil {
		return err
	}
	flags := []string{"-trimpath", "-buildvcs=false", overlay}
	archives, err := goTool(ctx, slices.Concat([]string{"list", "-deps", "-export", "-f", "{{if .Export}}packagefile {{.ImportPath}}={{.Export}}{{end}}"}, flags, packages)...)
	if err != nil {
		return err
	}
	config, err := b.write(regexp.MustCompile(`(?m)^packagefile time=.*$`).ReplaceAllLiteralString(archives, "packagefile time="+changed))
	if err != nil {
		return err
	}
	_, err = goTool(ctx, slices.Concat([]string{"build", "-ldflags=-s -w -importcfg=" + config, "-o", bin + "/"}, flags, packages)...)
	return err
}

// builder runs Go's tools, with its temporary files in dir.
type builder struct{ dir string }

// compileTime returns the file of the changed and compiled package time.
func (b builder) compileTime(ctx context.Context) (string, error) {
	installed, err := goTool(ctx, "env", "GOROOT")
	if err != nil {
		return "", err
	}
	// Go refuses to replace files in its module cache, where a downloaded toolchain is.
	root := filepath.Join(b.dir, "goroot")
	if err := os.Symlink(installed, root); err != nil {
		return "", err
	}
	source := filepath.Join(root, "src", "time", "time.go")
	text, err := os.ReadFile(source)
	if err != nil {
		return "", err
	}
	before, after, found := strings.Cut(string(text), directive)
	if !found {
		return "", fmt.Errorf("this version of Go has no line %q; adapt test/chaos/wallclock to it", directive)
	}
	overlay, err := b.overlay(map[string]string{source: before + strings.TrimSpace(directive) + " " + shiftedPackage + ".Now\n" + after})
	if err != nil {
		return "", err
	}
	list := exec.CommandContext(ctx, filepath.Join(root, "bin", "go"), "list", "-trimpath", overlay, "-export", "-f", "{{.Export}}", "time")
	return outputOf(list, "GOTOOLCHAIN=local", "GOROOT="+root)
}

// overlay returns the flag with which Go reads these texts instead of the files with their names.
func (b builder) overlay(texts map[string]string) (flag string, err error) {
	replace := make(map[string]string)
	for name, text := range texts {
		if replace[name], err = b.write(text); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path, err := b.write(string(list))
	return "-overlay=" + path, err
}

// write writes a new file and returns its path.
func (b builder) write(text string) (string, error) {
	f, err := os.CreateTemp(b.dir, "")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(text)
	return f.Name(), errors.Join(err, f.Close())
}

// goTool runs the command go and returns its output.
func goTool(ctx context.Context, args ...string) (string, error) {
	return outputOf(exec.CommandContext(ctx, "go", args...))
}

func outputOf(cmd *exec.Cmd, env ...string) (string, error) {
	var said bytes.Buffer
	cmd.Env, cmd.Stderr = slices.Concat(os.Environ(), []string{"CGO_ENABLED=0"}, env), &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", cmd.Args[1], err, &said)
	}
	return strings.TrimSpace(string(out)), nil
}

// Clock is the path of a file that holds the offset of one wall clock.
type Clock string

// Env returns the entry of the environment with which a program follows the clock.
func (c Clock) Env() string { return shifted.Variable + "=" + string(c) }

// Set makes the clock differ from that of the machine by offset, in whole seconds.
func (c Clock) Set(offset time.Duration) error {
	seconds, unmap, err := shifted.Map(string(c))
	if err != nil {
		return err
	}
	seconds.Store(int64(offset / time.Second))
	return unmap()
}
