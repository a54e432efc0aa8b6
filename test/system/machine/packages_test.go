//go:build full

package machine_test

import (
	"bytes"
	"context"
	"debug/elf"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"ecs/test/harness/machine"
	"ecs/test/images"
)

// packages are what `make dist` makes for an architecture. All tests use the same.
type packages struct {
	dir     string
	wait    func() error // ends with the build
	checked bool
}

var built = struct {
	ctx    context.Context // ends builds that nobody waits for
	dir    string
	byArch map[string]*packages
}{byArch: map[string]*packages{}}

func TestMain(m *testing.M) {
	os.Exit(func() int {
		var err error
		if built.dir, err = os.MkdirTemp("", "packages-"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(built.dir)
		ctx, cancel := context.WithCancel(context.Background())
		built.ctx = ctx
		defer func() {
			cancel()
			for _, p := range built.byArch {
				_ = p.wait()
			}
		}()
		return m.Run()
	}())
}

// TestPackages checks only this machine's architecture, because Go needs minutes to compile
// everything for another one. `make test-dist` checks all, with TestAWholeRelease.
func TestPackages(t *testing.T) {
	dist := buildPackages(t, runtime.GOARCH)()

	// Only the build is replaced. These files have a development version, so they get the names of a release.
	c := newClone(t, "1.5.0", `rename='s/[0-9]+\.[0-9]+\.[0-9]+[^_-]*/1.5.0/'
		for file in $(ls "$DIST"); do ln -s "$DIST/$file" "$(echo "$file" | sed -E "$rename")"; done
		sed -E -i "$rename" SHA256SUMS`)
	c.env = append(c.env, "DIST="+dist)
	c.mustRelease()
	downloads := c.download()

	addLaptops(t, downloads)
	checkManual(t, downloads, runtime.GOARCH)
}

// buildPackages begins to build the packages for an architecture, if no test has done so
// yet. The function that it returns waits for them, and gives their directory.
func buildPackages(t *testing.T, arch string) (done func() string) {
	t.Helper()
	p := built.byArch[arch]
	if p == nil {
		p = &packages{dir: filepath.Join(built.dir, arch)}
		var said bytes.Buffer
		// Machines that boot and run beside it come first.
		cmd := exec.CommandContext(built.ctx, "nice", "../../../ops/package/dist", p.dir, arch)
		cmd.Stdout, cmd.Stderr = &said, &said
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		p.wait = sync.OnceValue(func() error {
			if err := cmd.Wait(); err != nil {
				return fmt.Errorf("build packages: %w\n%s", err, said.String())
			}
			return nil
		})
		built.byArch[arch] = p
	}
	return func() string {
		t.Helper()
		if err := p.wait(); err != nil {
			t.Fatal(err)
		}
		if !p.checked {
			p.checked = true
			checkPackages(t, p.dir, arch)
		}
		return p.dir
	}
}

// checkPackages looks for what Debian's policy asks of every package, and for the rest of
// what `make dist` makes.
func checkPackages(t *testing.T, dir, arch string) {
	t.Helper()
	for kind, want := range map[string]int{
		"*_" + arch + ".deb": 3, "ecs_*_linux_" + arch + ".tar.gz": 1, "*_" + arch + ".tar": 2, "ecs_client-*-py3-none-any.whl": 1,
	} {
		if found, err := filepath.Glob(dir + "/" + kind); err != nil || len(found) != want {
			t.Errorf("got %v, %v, want %d of %s", found, err, want, kind)
		}
	}
	for _, name := range []string{"ecs-control", "ecs-agent", "ecsctl"} {
		found, err := filepath.Glob(dir + "/" + name + "_*_" + arch + ".deb")
		if err != nil || len(found) != 1 {
			t.Fatalf("got %v, %v, want one package %s", found, err, name)
		}
		root := t.TempDir()
		out, err := exec.Command("sh", "-ec", `dpkg-deb --field "$1" Package Architecture; dpkg-deb --contents "$1"; dpkg-deb --extract "$1" "$2"`, "sh", found[0], root).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", found[0], err, out)
		}
		if want := "Package: " + name + "\nArchitecture: " + arch + "\n"; !strings.HasPrefix(string(out), want) {
			t.Errorf("%s: got %s, want %s", found[0], out, want)
		}
		for line := range strings.Lines(string(out)) {
			if f := strings.Fields(line); len(f) == 6 && (f[1] != "root/root" || f[0][5] == 'w' || f[0][8] == 'w') {
				t.Errorf("%s: others than root may write: %s", name, line)
			}
		}
		for _, file := range []string{"copyright", "changelog.gz"} {
			if _, err := os.Stat(filepath.Join(root, "usr/share/doc", name, file)); err != nil {
				t.Error(err)
			}
		}
		programs, err := os.ReadDir(root + "/usr/bin")
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range programs {
			if pages, _ := filepath.Glob(root + "/usr/share/man/man?/" + p.Name() + ".?.gz"); len(pages) != 1 {
				t.Errorf("%s has the manual pages %v, want one", p.Name(), pages)
			}
			checkProgram(t, root+"/usr/bin/"+p.Name(), arch)
		}
	}
}

// checkProgram wants a static program for an architecture.
func checkProgram(t *testing.T, file, arch string) {
	t.Helper()
	program, err := elf.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	libraries, err := program.ImportedLibraries()
	want := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[arch]
	if program.Machine != want || err != nil || len(libraries) != 0 {
		t.Errorf("%s: got a program for %s with the libraries %v, %v, want one for %s without any", file, program.Machine, libraries, err, want)
	}
}

// loadImages runs the container images on the machine's engine.
func loadImages(t *testing.T, m *machine.Machine, packages string) {
	t.Helper()
	for _, name := range []string{"ecs-control", "ecsctl"} {
		found, err := filepath.Glob(packages + "/" + name + "-image_*.tar")
		if err != nil || len(found) != 1 {
			t.Fatalf("got %v, %v, want one image of %s", found, err, name)
		}
		m.Copy(found[0], "/root/image.tar")
		m.Run(`name=$(docker load --quiet --input /root/image.tar | sed 's/Loaded image: //'); rm /root/image.tar
			docker run --detach --name image "$name" --version; docker wait image; docker logs image | grep ^` + name + `; docker rm --volumes image; docker rmi "$name"`)
	}
}

// install installs the packages as an operator does, and sees the daemons wait.
func install(t *testing.T, m *machine.Machine, packages string) {
	t.Helper()
	debs, err := filepath.Glob(packages + "/*.deb")
	if err != nil {
		t.Fatal(err)
	}
	m.Run("mkdir /root/packages")
	for _, deb := range debs {
		m.Copy(deb, "/root/packages/")
	}
	m.Run("apt-get install --yes /root/packages/*.deb </dev/null")
	for _, unit := range []string{"ecs-control", "ecs-agent"} {
		m.Run("systemctl is-enabled " + unit)
		m.Await(within, "systemctl is-active "+unit+" && journalctl --unit "+unit+" | grep 'waiting for ecsctl'")
	}
	m.Run("systemctl is-enabled ecs-fence && systemctl is-active ecs-fence")
}

// upgrade installs the packages once more, which to dpkg is an upgrade like any other.
func upgrade(t *testing.T, m *machine.Machine) {
	t.Helper()
	const pids = "systemctl show --property MainPID --value ecs-control ecs-agent ecs-fence"
	before := strings.Fields(m.Run(pids))
	m.Run("dpkg --install /root/packages/*.deb </dev/null") // where it asks, it fails
	for i, pid := range strings.Fields(m.Run(pids)) {
		if pid == before[i] || pid == "0" {
			t.Errorf("after an upgrade daemon %d of 3 is process %s, which was %s, want another one", i+1, pid, before[i])
		}
	}
	if got := m.Run("cat /etc/ecs/control.yaml"); got != strings.TrimSpace(controlSettings) {
		t.Errorf("an upgrade has changed the settings: %s", got)
	}
}

// removeAgent removes the agent's package while a task runs.
func removeAgent(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Run(as + "ecsctl run --detach --network egress " + images.Busybox + " sleep 300")
	m.Await(within, "grep "+tasksCgroup+" /proc/$(pgrep --full '^sleep 300')/cgroup")
	m.Run("apt-get remove --yes ecs-agent </dev/null")
	if left := m.Run("ls -d /var/lib/docker/ecs-* /sys/fs/cgroup/*" + systemSlice + "/ecs-tasks.service 2>/dev/null || true; ip -oneline link | grep -E ': (ecs|veth)' || true"); left != "" {
		t.Errorf("the removed agent has left these directories, cgroups or links:\n%s", left)
	}
	if left := m.Run("docker ps --all --quiet; docker network ls --quiet --filter label=ecs.cluster; pgrep --list-full 'ecs-(agent|fence|init)' || true; iptables-save | grep ecs || true"); left != "" {
		t.Errorf("the removed agent has left this running or in the engine:\n%s", left)
	}
	m.Run("test -e /etc/ecs/agent.yaml -a -e /etc/ecs/agent.key -a -e /var/lib/ecs/agent/node-id")
}

// purge leaves nothing of either package.
func purge(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Run("apt-get purge --yes ecs-agent </dev/null")
	m.Run("test -e /etc/ecs/ca.crt -a -e /etc/ecs/gossip.key -a -e /var/lib/ecs/control/node-id")
	m.Run("rm -rf /etc/ecs/away* /etc/systemd/system/ecs-agent.service.d; apt-get purge --yes ecs-control ecsctl </dev/null")
	if left := m.Run("find /etc/ecs /var/lib/ecs /var/log/ecs /run/ecs* /usr/bin/ecs* /usr/share/ecs /etc/needrestart /etc/systemd/system /run/sysctl.d -name '*ecs*' 2>/dev/null || true; systemctl list-units --all --plain --no-legend 'ecs*'"); left != "" {
		t.Errorf("purged packages have left:\n%s", left)
	}
}
