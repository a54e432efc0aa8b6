package container

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os/exec"
	"strings"

	"ecs/test/harness/lock"
	"ecs/test/images"
)

// Release is one of Debian's.
type Release string

// The releases that machines have.
const (
	Bookworm Release = "bookworm" // 12
	Trixie   Release = "trixie"   // 13
)

// packages are what a machine has beside Debian's essential ones and apt.
func (r Release) packages() string {
	list := "systemd,systemd-sysv,dbus,iproute2,iptables,procps,ca-certificates,curl,docker.io,crun"
	if r == Bookworm {
		return list
	}
	return list + ",docker-cli" // a part of docker.io until then
}

// bootID gives each start of a machine a boot id of its own: a container has its
// host's, by which agent and fence would recognise the boot before.
const bootID = `[Unit]
Description=A boot id of this machine's own
DefaultDependencies=no
Before=sysinit.target systemd-journald.service
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'cat /proc/sys/kernel/random/uuid >/run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id'
[Install]
WantedBy=sysinit.target
`

// customise gets the directory of the new file system as $1. The kernel's modules are
// the host's business.
const customise = `cat >"$1/etc/systemd/system/boot-id.service" <<'END'
` + bootID + `END
systemctl --quiet --root="$1" enable boot-id.service
systemctl --quiet --root="$1" mask systemd-modules-load.service`

// Mirror is the line of sources.list with which a machine can install the packages that EnsureImage was to offer.
const Mirror = "deb [trusted=yes] file:/srv/mirror ./\n"

// fillMirror gets the directory of the new file system as $1, and has a place for the names of the packages.
const fillMirror = `mkdir "$1/srv/mirror" && cd "$1/srv/mirror" &&
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq -o APT::Sandbox::User=root download %s &&
for file in *.deb; do
	dpkg-deb --field "$file"
	printf 'Filename: ./%%s\nSize: %%s\nSHA256: %%s\n\n' "$file" "$(stat -c %%s "$file")" "$(sha256sum "$file" | cut -c -64)"
done >Packages`

// recipe are mmdebstrap's arguments but for the output and the mirror.
func recipe(release Release, offered []string) []string {
	args := []string{"--quiet", "--variant=apt", "--include=" + release.packages(), "--dpkgopt=force-unsafe-io", `--aptopt=Acquire::Languages "none"`,
		"--customize-hook=" + customise}
	if len(offered) > 0 {
		args = append(args, "--customize-hook="+fmt.Sprintf(fillMirror, strings.Join(offered, " ")))
	}
	for _, path := range []string{"doc", "man", "locale", "info"} {
		args = append(args, "--dpkgopt=path-exclude=/usr/share/"+path+"/*")
	}
	// Some of Debian's kernel settings, such as kernel.pid_max, would change the host at each boot.
	args = append(args, "--dpkgopt=path-exclude=/usr/lib/sysctl.d/*")
	return append(args, string(release))
}

// EnsureImage makes the image of machines where there is none of this recipe, in about
// a minute, and gives its name. test/scripts/run removes it, as it does all test images.
// The offered packages are not installed, but in the image's Mirror.
func EnsureImage(ctx context.Context, release Release, offered ...string) (string, error) {
	unlock, err := lock.Take(ctx, "machine of Debian "+string(release))
	if err != nil {
		return "", err
	}
	defer unlock()
	args := recipe(release, offered)
	sum := sha256.Sum256([]byte(strings.Join(args, "\x00")))
	name := fmt.Sprintf("ecs-test/machine:%s-%x", release, sum[:4])
	if exec.CommandContext(ctx, "docker", "image", "inspect", name).Run() == nil {
		return name, nil
	}
	build, err := images.Bootstrap(ctx, args, "-")
	if err != nil {
		return "", err
	}
	var said, told bytes.Buffer
	load := exec.CommandContext(ctx, "docker", "import", "-", name)
	build.Stderr, load.Stderr = &said, &told
	archive, err := build.StdoutPipe()
	if err != nil {
		return "", err
	}
	load.Stdin = archive
	if err := build.Start(); err != nil {
		return "", err
	}
	loaded := load.Run()
	if err := build.Wait(); err != nil {
		// What there is of it was imported all the same.
		_ = exec.CommandContext(ctx, "docker", "rmi", name).Run()
		return "", fmt.Errorf("make a file system: mmdebstrap: %w: %s", err, said.String())
	}
	if loaded != nil {
		return "", fmt.Errorf("import the file system: %w: %s", loaded, told.String())
	}
	return name, nil
}
