// Package container makes whole machines of containers: each has Debian, systemd as its
// first process, a Docker Engine of its own and an address on a bridge of the host's.
//
// It needs root on a host with Docker Engine, and mmdebstrap for the first machine.
package container

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	bootWithin = 2 * time.Minute
	cgroups    = "/sys/fs/cgroup"
	lookEvery  = 200 * time.Millisecond
)

// capabilities are what systemd and an engine need. --privileged would ask for more
// than a host that is a container itself may have.
var capabilities = []string{"SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE", "SYS_MODULE", "IPC_LOCK", "SYS_NICE", "SYSLOG", "DAC_READ_SEARCH", "MKNOD"}

// Config says what a machine is like.
type Config struct {
	Image    string // of EnsureImage
	Name     string // of the container: unique on the host
	HostName string
	Cluster  string            // by this label test/scripts/run finds what a test that was killed has left
	Network  *Network          // nil: the engine's default network
	Address  string            // an IPv4 address in Network, which the machine keeps; empty: any
	Env      map[string]string // of the commands that Run runs
	Files    []File            // that are there before the first boot
}

// File is one on a machine. Directories are made as they are needed.
type File struct {
	Path string // absolute
	Mode int64
	Text []byte
	Link string // the target, if it is a symbolic link
}

// Machine is one that was made, and may be switched off.
type Machine struct{ id string }

// New makes a machine and does not switch it on. Whoever calls it calls Remove, unless there
// is an error.
func New(ctx context.Context, c Config) (*Machine, error) {
	args := []string{"create", "--name", c.Name, "--hostname", c.HostName, "--label", "ecs.cluster=" + c.Cluster,
		"--env", "container=docker", "--stop-signal", "SIGRTMIN+3", "--tmpfs", "/run", "--tmpfs", "/run/lock",
		"--volume", "/var/lib/docker"} // overlay does not mount on overlay
	for _, c := range capabilities {
		args = append(args, "--cap-add", c)
	}
	for _, o := range []string{"seccomp", "apparmor", "systempaths"} {
		args = append(args, "--security-opt", o+"=unconfined")
	}
	for name, value := range c.Env {
		args = append(args, "--env", name+"="+value)
	}
	if c.Network != nil {
		args = append(args, "--network", c.Network.name)
	}
	if c.Address != "" {
		args = append(args, "--ip", c.Address)
	}
	boot := []string{c.Image, "/lib/systemd/systemd"}
	if version, err := Docker(ctx, "info", "--format", "{{.CgroupVersion}}"); err != nil {
		return nil, err
	} else if version == "1" { // systemd 256 and later take it only when they are told twice
		mounts, err := hierarchies()
		if err != nil {
			return nil, err
		}
		args = append(append(args, mounts...), "--env", "SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1")
		boot = append(boot, "systemd.unified_cgroup_hierarchy=0", "systemd.legacy_systemd_cgroup_controller=1")
	} else {
		args = append(args, "--volume", cgroups+":"+cgroups+":rw")
	}
	id, err := Docker(ctx, append(args, boot...)...)
	if err != nil {
		return nil, err
	}
	m := &Machine{id: id}
	if err := m.write(ctx, c.Files); err != nil {
		_ = m.Remove(context.WithoutCancel(ctx)) // the first error counts
		return nil, err
	}
	return m, nil
}

// hierarchies returns the arguments that give a machine the host's hierarchies of cgroup v1. The file system that
// they are mounted on must be the machine's own: systemd adds directories to it and then makes it read-only, and
// both would also happen on the host.
func hierarchies() ([]string, error) {
	entries, err := os.ReadDir(cgroups)
	if err != nil {
		return nil, err
	}
	args := []string{"--tmpfs", cgroups + ":rw,mode=755"}
	for _, e := range entries {
		dir := filepath.Join(cgroups, e.Name())
		if _, err := os.Stat(filepath.Join(dir, "cgroup.procs")); err == nil {
			args = append(args, "--volume", dir+":"+dir+":rw")
		}
	}
	return args, nil
}

// write unpacks files with `docker cp`, which works also while the machine is off.
func (m *Machine) write(ctx context.Context, files []File) error {
	if len(files) == 0 {
		return nil
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		head := &tar.Header{Name: strings.TrimPrefix(f.Path, "/"), Mode: f.Mode, Size: int64(len(f.Text))}
		if f.Link != "" {
			head.Typeflag, head.Linkname = tar.TypeSymlink, f.Link
		}
		if err := w.WriteHeader(head); err != nil {
			return fmt.Errorf("write %s: %w", f.Path, err)
		}
		if _, err := w.Write(f.Text); err != nil {
			return fmt.Errorf("write %s: %w", f.Path, err)
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "docker", "cp", "-", m.id+":/")
	cmd.Stdin = &archive
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("docker cp: %w: %s", err, out)
	}
	return nil
}

// On switches the machine on. Booted waits until it has booted.
func (m *Machine) On(ctx context.Context) error {
	_, err := Docker(ctx, "start", m.id)
	return err
}

// Off ends all services in good order, and cuts the power if that takes longer than `within`.
func (m *Machine) Off(ctx context.Context, within time.Duration) error {
	_, err := Docker(ctx, "stop", "--time", fmt.Sprint(int(within.Seconds())), m.id)
	return err
}

// Booted waits until systemd has started what it was to start, for 2 minutes at most.
func (m *Machine) Booted(ctx context.Context) error {
	_, err := m.Await(ctx, bootWithin, "systemctl is-system-running --wait | grep -E 'running|degraded'")
	return err
}

// Remove cuts the power and removes the machine with all that is on it.
func (m *Machine) Remove(ctx context.Context) error {
	_, err := Docker(ctx, "rm", "--force", "--volumes", m.id)
	return err
}

// RemoveAll removes all machines of a cluster, also those that an interrupted New has left.
func RemoveAll(ctx context.Context, cluster string) error {
	list, err := Docker(ctx, "ps", "--all", "--quiet", "--filter", "label=ecs.cluster="+cluster)
	if err != nil {
		return err
	}
	all := strings.Fields(list)
	errs := make([]error, len(all))
	var removing sync.WaitGroup
	for i, id := range all {
		removing.Go(func() { errs[i] = (&Machine{id}).Remove(ctx) })
	}
	removing.Wait()
	return errors.Join(errs...)
}

// Run runs a script with sh, as root, and gives what it printed on both streams.
func (m *Machine) Run(ctx context.Context, script string) (string, error) {
	return Docker(ctx, "exec", m.id, "sh", "-ec", "exec 2>&1\n"+script)
}

// Await runs a script again and again until it succeeds, and gives what it printed.
func (m *Machine) Await(ctx context.Context, within time.Duration, script string) (string, error) {
	late := time.Now().Add(within)
	for {
		out, err := m.Run(ctx, script)
		if err == nil {
			return out, nil
		}
		if time.Now().After(late) {
			return out, fmt.Errorf("waited %v in vain for:\n%s\n%w", within, script, err)
		}
		select {
		case <-ctx.Done():
			return out, fmt.Errorf("wait for:\n%s\n%w", script, context.Cause(ctx))
		case <-time.After(lookEvery):
		}
	}
}

// Copy copies a file or directory of the host's to a path in the machine, as docker cp
// does.
func (m *Machine) Copy(ctx context.Context, from, to string) error {
	_, err := Docker(ctx, "cp", from, m.id+":"+to)
	return err
}

// Fetch copies a file from the machine to a path of the host's.
func (m *Machine) Fetch(ctx context.Context, from, to string) error {
	_, err := Docker(ctx, "cp", m.id+":"+from, to)
	return err
}

// Address is the machine's IPv4 address, which the host and other machines reach. One
// without a fixed address may get another when it restarts.
func (m *Machine) Address(ctx context.Context) (string, error) {
	return Docker(ctx, "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", m.id)
}

// Journal gives the last lines of the machine's journal.
func (m *Machine) Journal(ctx context.Context) (string, error) {
	return Docker(ctx, "exec", m.id, "journalctl", "--no-pager", "--lines=150", "--output=short-precise")
}

// Docker runs docker on the host and gives what it printed.
func Docker(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return text, fmt.Errorf("docker %s: %w: %s", args[0], err, text)
	}
	return text, nil
}
