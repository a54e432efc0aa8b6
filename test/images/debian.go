package images

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
)

// Debian has bash, dash, coreutils, procps, grep, sed, tar, setsid, flock, ipcrm, perl without modules, python3, and
// Debian's /etc/profile. Beside root it has the user "user" (1000). Its PATH begins with /opt/bin, which
// has the program mytool.
const Debian = "ecs-test/debian:1"

// EnsureDebian builds the image Debian if it is missing or outdated. It copies the files of this machine's
// packages, which takes seconds, whereas installing them anew would take a minute.
func EnsureDebian(ctx context.Context, c *client.Client) error {
	return ensure(ctx, c, []spec{{Debian, []string{strings.Replace(searchPath, "=", "=/opt/bin:", 1), `CMD ["bash"]`}, debianFiles}})
}

// listFiles prints the paths of the packages' files.
const listFiles = `python=$(readlink /usr/bin/python3)
dpkg-query --listfiles bash dash coreutils procps grep sed tar "$python-minimal" "lib$python-minimal" "lib$python-stdlib"
printf '/usr/bin/%s\n' python3 setsid flock perl ipcrm`

var (
	programFile = regexp.MustCompile(`(?m)^(/usr)?/(bin|lib)/\S+$`)
	libraryFile = regexp.MustCompile(`(/\S+) \(0x`) // in the output of ldd
)

func debianFiles(ctx context.Context) ([]rootfs.Entry, error) {
	const hint = "it needs the packages of Debian or Ubuntu; run: apt-get install -y procps python3"
	list, err := exec.CommandContext(ctx, "sh", "-ec", listFiles).Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", hint, err)
	}
	profile, err := os.ReadFile("/usr/share/base-files/profile")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", hint, err)
	}
	copied := machineFiles{entries: map[string]rootfs.Entry{}}
	for _, name := range programFile.FindAllString(string(list), -1) {
		if err := copied.add(name); err != nil {
			return nil, err
		}
	}
	files := []rootfs.Entry{
		rootfs.Link("bin", "usr/bin"), rootfs.Link("lib", "usr/lib"), rootfs.Link("lib64", "usr/lib64"),
		rootfs.Dir("root", 0o700), rootfs.Dir("home/user", 0o755).Of(1000), rootfs.Dir("tmp", 0o1777), rootfs.Dir("etc/profile.d", 0o755),
		rootfs.File("etc/profile", 0o644, profile),
		rootfs.File("etc/passwd", 0o644, []byte("root:x:0:0:root:/root:/bin/bash\nuser:x:1000:1000::/home/user:/bin/bash\n")),
		rootfs.File("etc/group", 0o644, []byte("root:x:0:\nuser:x:1000:\n")),
		rootfs.File("opt/bin/mytool", 0o755, []byte("#!/bin/sh\necho mytool runs\n")),
	}
	system, err := copied.withLibraries(ctx)
	return append(files, system...), err
}

// machineFiles collects files of this machine for an image in which all programs and libraries are below /usr.
type machineFiles struct {
	entries  map[string]rootfs.Entry
	binaries []string // the paths of those that may need libraries
}

func belowUsr(path string) string { return "usr" + strings.TrimPrefix(path, "/usr") }

// add adds a file, or a link and its target. It skips directories, and what a slim installation has left out.
func (m *machineFiles) add(path string) error {
	name := belowUsr(path)
	info, _ := os.Stat(path)
	if _, known := m.entries[name]; known || info == nil || info.IsDir() {
		return nil
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	if belowUsr(target) != name {
		m.entries[name] = rootfs.Link(name, "/"+belowUsr(target))
		return m.add(target)
	}
	content, err := os.ReadFile(path)
	if bytes.HasPrefix(content, []byte("\x7fELF")) {
		m.binaries = append(m.binaries, path)
	}
	m.entries[name] = rootfs.File(name, int64(info.Mode().Perm()), content)
	return err
}

// withLibraries returns the collected files and the libraries that they need.
func (m *machineFiles) withLibraries(ctx context.Context) (files []rootfs.Entry, _ error) {
	libraries, err := exec.CommandContext(ctx, "ldd", m.binaries...).Output()
	if err != nil {
		return nil, fmt.Errorf("ldd: %w", err)
	}
	for _, found := range libraryFile.FindAllStringSubmatch(string(libraries), -1) {
		if err := m.add(found[1]); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.entries)) {
		files = append(files, m.entries[name])
	}
	return files, nil
}
