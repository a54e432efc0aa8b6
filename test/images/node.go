package images

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
)

// Node has this machine's Node.js, and packages of npm in /node_modules. It has no shell.
const Node = "ecs-test/node:1"

// EnsureNode builds the image Node with the packages in a directory, if it is missing or outdated.
func EnsureNode(ctx context.Context, c *client.Client, modules string) error {
	files := func(ctx context.Context) ([]rootfs.Entry, error) { return nodeFiles(ctx, modules) }
	return ensure(ctx, c, []spec{{Node, []string{"ENV PATH=/opt/bin"}, files}})
}

// builtinPackage matches the parts of Node.js that Debian keeps in separate packages, in the settings of its build.
var builtinPackage = regexp.MustCompile(`/usr/share/nodejs/[\w-]+/`)

// addNode adds Node.js as /opt/bin/node.
func (m *machineFiles) addNode(ctx context.Context) error {
	out, err := printedBy(ctx, "", "node", "--print", `process.execPath + '\n' + JSON.stringify(process.config)`)
	if err != nil {
		return err
	}
	program, settings, _ := strings.Cut(string(out), "\n")
	for _, root := range append(builtinPackage.FindAllString(settings, -1), program) {
		if err := eachFile(root, m.add); err != nil {
			return err
		}
	}
	m.entries["opt/bin/node"] = rootfs.Link("opt/bin/node", "/"+belowUsr(program))
	return nil
}

func nodeFiles(ctx context.Context, modules string) ([]rootfs.Entry, error) {
	copied := machineFiles{entries: map[string]rootfs.Entry{}}
	if err := copied.addNode(ctx); err != nil {
		return nil, err
	}
	files := append(base(), rootfs.Link("lib", "usr/lib"), rootfs.Link("lib64", "usr/lib64"))
	err := eachFile(modules, func(path string) error {
		if strings.HasSuffix(path, "-gnu.node") {
			copied.binaries = append(copied.binaries, path)
		}
		content, err := os.ReadFile(path)
		files = append(files, rootfs.File("node_modules"+strings.TrimPrefix(path, modules), 0o755, content))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the packages of npm: %w", err)
	}
	system, err := copied.withLibraries(ctx)
	return append(files, system...), err
}

func eachFile(root string, do func(path string) error) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		return do(path)
	})
}
