package images

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
)

// Clouds is like Debian, and also has the AWS CLI, Node.js, and Google's libraries for Python and Node.js.
const Clouds = "ecs-test/clouds:1"

// EnsureClouds builds the image Clouds if it is missing or outdated. tools is the directory that
// test/scripts/setup/clouds.sh has filled.
func EnsureClouds(ctx context.Context, c *client.Client, tools string) error {
	files := func(ctx context.Context) ([]rootfs.Entry, error) { return cloudFiles(ctx, tools) }
	return ensure(ctx, c, []spec{{Clouds, []string{"ENV PATH=/opt/bin:/opt/python/bin:/usr/bin"}, files}})
}

var (
	// pythonFile matches the programs and libraries of an environment of conda.
	pythonFile = regexp.MustCompile(`^/(bin/(python|aws$)|lib/)`)
	// Compiled modules would be outdated, because the files of an image have no time.
	needlessPythonFile = regexp.MustCompile(`/__pycache__/|/awscli/examples/|\.a$`)
)

func cloudFiles(ctx context.Context, tools string) ([]rootfs.Entry, error) {
	debian, err := debianFiles(ctx)
	if err != nil {
		return nil, err
	}
	node, err := nodeFiles(ctx, filepath.Join(tools, "node/node_modules"))
	if err != nil {
		return nil, err
	}
	// In Debian, bin is a link.
	node = slices.DeleteFunc(node, func(e rootfs.Entry) bool { return e.Name() == "bin/" })
	python, err := condaFiles(filepath.Join(tools, "python"))
	if err != nil {
		return nil, fmt.Errorf("read the packages of conda-forge: %w", err)
	}
	// The programs of conda-forge are built for an old C library, which had these parts in separate files.
	copied := machineFiles{entries: map[string]rootfs.Entry{}}
	for _, name := range []string{"libdl.so.2", "libpthread.so.0", "librt.so.1", "libutil.so.1"} {
		paths, _ := filepath.Glob("/usr/lib/*-linux-gnu/" + name) // the pattern is valid
		for _, path := range paths {
			if err := copied.add(path); err != nil {
				return nil, err
			}
		}
	}
	libraries, err := copied.withLibraries(ctx)
	if err != nil {
		return nil, err
	}
	// The first line of the real program names the Python of this machine.
	aws := rootfs.File("opt/bin/aws", 0o755, []byte("#!/bin/sh\nexec python /opt/python/bin/aws \"$@\"\n"))
	return withoutRepeats(slices.Concat(debian, node, python, libraries, []rootfs.Entry{aws})), nil
}

// condaFiles returns the files of an environment of conda below /opt/python.
func condaFiles(root string) ([]rootfs.Entry, error) {
	var files []rootfs.Entry
	err := eachFile(root, func(path string) error {
		name := strings.TrimPrefix(path, root)
		if !pythonFile.MatchString(name) || needlessPythonFile.MatchString(name) {
			return nil
		}
		if target, err := os.Readlink(path); err == nil {
			files = append(files, rootfs.Link("opt/python"+name, target))
			return nil
		}
		content, err := os.ReadFile(path)
		files = append(files, rootfs.File("opt/python"+name, 0o755, content))
		return err
	})
	return files, err
}
