package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
)

const (
	// Web is like Debian, and also has this machine's curl, git and busybox.
	Web = "ecs-test/web:1"
	// Fetchers is like Web, and also has Node.js and GNU wget.
	Fetchers = "ecs-test/fetchers:1"
	// Clients is like Web, and also has Node.js, /usr/lib/chromium/chromium, ssh and sshd. The user git has no password.
	Clients = "ecs-test/clients:1"
)

// EnsureWeb builds the image Web if it is missing or outdated.
func EnsureWeb(ctx context.Context, c *client.Client) error {
	return ensure(ctx, c, []spec{{Web, []string{searchPath}, webFiles}})
}

// EnsureFetchers does the same for Fetchers.
func EnsureFetchers(ctx context.Context, c *client.Client) error {
	return ensure(ctx, c, []spec{{Fetchers, []string{searchPath + ":/opt/bin"}, fetcherFiles}})
}

// EnsureClients does the same for Clients, which has about 600 MB. test/scripts/setup/sshd.sh fills sshdDir.
func EnsureClients(ctx context.Context, c *client.Client, sshdDir string) error {
	files := func(ctx context.Context) ([]rootfs.Entry, error) { return clientFiles(ctx, sshdDir) }
	return ensure(ctx, c, []spec{{Clients, []string{searchPath + ":/opt/bin"}, files}})
}

func webFiles(ctx context.Context) ([]rootfs.Entry, error) {
	copied := machineFiles{entries: map[string]rootfs.Entry{}}
	errCopy := copied.addAll("/usr/bin/curl", "/usr/bin/git", "/usr/lib/git-core/git-remote-https")
	busybox, errBusybox := os.ReadFile("/bin/busybox")
	if err := errors.Join(errCopy, errBusybox); err != nil {
		return nil, fmt.Errorf("run test/scripts/setup/tools.sh busybox curl git: %w", err)
	}
	debian, errDebian := debianFiles(ctx)
	own, err := copied.withLibraries(ctx)
	return withoutRepeats(append(slices.Concat(debian, own), rootfs.File("usr/bin/busybox", 0o755, busybox))), errors.Join(errDebian, err)
}

func fetcherFiles(ctx context.Context) ([]rootfs.Entry, error) {
	copied := machineFiles{entries: map[string]rootfs.Entry{}}
	if err := errors.Join(copied.addNode(ctx), copied.addAll("/usr/bin/wget")); err != nil {
		return nil, fmt.Errorf("run test/scripts/setup/tools.sh node wget: %w", err)
	}
	web, errWeb := webFiles(ctx)
	own, err := copied.withLibraries(ctx)
	return withoutRepeats(slices.Concat(web, own)), errors.Join(errWeb, err)
}

func clientFiles(ctx context.Context, sshdDir string) ([]rootfs.Entry, error) {
	copied := machineFiles{entries: map[string]rootfs.Entry{}}
	nss, errNSS := printedBy(ctx, "", "sh", "-c", `dpkg-query --listfiles libnss3 | grep '\.so$'`) // ldd does not find all of them
	err := errors.Join(errNSS, copied.addNode(ctx), copied.addAll(strings.Fields(string(nss))...),
		copied.addAll("/usr/lib/chromium", "/usr/share/fonts/truetype/dejavu", "/usr/bin/ssh", "/usr/bin/ssh-keygen", "/usr/bin/git-upload-pack"))
	if err != nil {
		return nil, fmt.Errorf("run test/scripts/setup/tools.sh chromium node ssh: %w", err)
	}
	sshd, errSSHD := copied.sshdFiles(ctx, sshdDir)
	web, errWeb := webFiles(ctx)
	own, err := copied.withLibraries(ctx)
	settings := []rootfs.Entry{
		rootfs.File("etc/passwd", 0o644, []byte("root:x:0:0:root:/root:/bin/bash\ngit::1000:1000::/home/user:/bin/bash\n")),
		rootfs.File("etc/fonts/fonts.conf", 0o644, []byte("<fontconfig><dir>/usr/share/fonts</dir><cachedir>/tmp</cachedir></fontconfig>\n")),
	}
	return withoutRepeats(slices.Concat(settings, web, own, sshd)), errors.Join(errSSHD, errWeb, err)
}

// addAll adds files and directories, which must exist.
func (m *machineFiles) addAll(paths ...string) (err error) {
	for _, path := range paths {
		err = errors.Join(err, eachFile(path, m.add))
	}
	return err
}

// sshdFiles returns the files of the packages in dir, and lets withLibraries add what they need.
func (m *machineFiles) sshdFiles(ctx context.Context, dir string) (files []rootfs.Entry, _ error) {
	binaries, err := printedBy(ctx, "", "find", dir, "-regextype", "egrep", "-regex", `.*/(sbin/sshd|sshd-session|sshd-auth|libwrap\.so\.0)`)
	if err != nil {
		return nil, fmt.Errorf("run test/scripts/setup/sshd.sh: %w", err)
	}
	m.binaries = append(m.binaries, strings.Fields(string(binaries))...)
	downloaded, _ := filepath.Glob(filepath.Join(dir, "*.deb")) // the pattern is valid
	for _, name := range downloaded {
		if files, err = appendPackage(ctx, files, name); err != nil {
			return nil, err
		}
	}
	return files, nil
}
