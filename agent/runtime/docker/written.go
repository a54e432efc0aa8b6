package docker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/mountinfo"
	"ecs/internal/cgroup"
)

// Written implements runtime.Container. The engine can tell the size of the container's own
// layer, but it counts sparse files with their whole length, and neither volumes nor files that
// were deleted while they are open. So it is asked only if its storage driver is none of overlay.
func (c *attempt) Written(ctx context.Context) (int64, error) {
	pids, err := cgroup.Pids(c.cgroup)
	if err != nil {
		return 0, fmt.Errorf("count what container %s has written: %w", short(c.id), err)
	}
	i := slices.IndexFunc(pids, c.hasMounts)
	if i < 0 {
		return 0, nil // it has ended
	}
	// Programs have no mount namespaces of their own: that takes SYS_ADMIN.
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pids[i]))
	if err != nil {
		return 0, fmt.Errorf("what container %s has written: %w", short(c.id), err)
	}
	var use diskUse
	use.deletedFiles(ctx, pids)
	var failed error
	for _, m := range mountinfo.Parse(string(text)) {
		switch {
		case m.Point == "/" && m.Kind == "overlay":
			upper := m.Option("upperdir")
			if !filepath.IsAbs(upper) { // with many layers (moby, overlay2.go, Driver.Get)
				engine, err := c.r.info(ctx)
				if err != nil {
					return use.bytes, err
				}
				upper = filepath.Join(engine.DockerRootDir, engine.Driver, upper)
			}
			failed = errors.Join(failed, use.tree(ctx, upper, "."))
		case m.Point == "/":
			n, err := c.layerSize(ctx)
			use.bytes += n
			failed = errors.Join(failed, err)
		case m.Point == initwire.Dir: // writable for the file server of gVisor, but not for the program
		case m.Writable && filepath.IsAbs(m.Source): // volumes, and files of /etc
			failed = errors.Join(failed, use.tree(ctx, fmt.Sprintf("/proc/%d/root", pids[i]), strings.TrimPrefix(m.Point, "/")))
		}
	}
	if failed != nil {
		return use.bytes, fmt.Errorf("what container %s has written: %w", short(c.id), failed)
	}
	return use.bytes, nil
}

// hasMounts reports whether a process is the one in whose mounts the container's files are found: init, or
// gVisor's file server.
func (c *attempt) hasMounts(pid int) bool {
	if !c.gvisor {
		return isInit(pid, c.id) == nil
	}
	_, err := os.Lstat(fmt.Sprintf("/proc/%d/root%s", pid, initwire.Path))
	return err == nil
}

// layerSize asks the engine for the size of the container's own layer.
func (c *attempt) layerSize(ctx context.Context) (int64, error) {
	found, _, err := c.r.client.ContainerInspectWithRaw(ctx, c.id, true)
	if err != nil || found.ContainerJSONBase == nil || found.SizeRw == nil {
		return 0, err
	}
	return *found.SizeRw, nil
}

// canLimitDisk reports whether the engine can limit what a container writes into its own
// layer: overlay2 accepts the storage option size only on xfs with project quotas
// (https://docs.docker.com/reference/cli/docker/container/run/#storage-opt).
//
// mounts is the text of /proc/self/mountinfo.
func canLimitDisk(driver, dir, mounts string) bool {
	var holds mountinfo.Mount
	for _, m := range mountinfo.Parse(mounts) {
		below, err := filepath.Rel(m.Point, dir)
		if err == nil && filepath.IsLocal(below) && len(m.Point) >= len(holds.Point) {
			holds = m // the last one covers earlier ones
		}
	}
	return driver == "overlay2" && holds.Kind == "xfs" && slices.Contains(strings.Split(holds.Options, ","), "prjquota")
}

// containerdConfig is the default path of containerd's settings.
const containerdConfig = "/etc/containerd/config.toml"

// layersDir returns the directory with the files of containers if it is not in the engine's own:
// the machine's containerd has them in its directory. A containerd that the engine has started
// itself has them below the engine's. config is the path of containerd's settings.
func layersDir(engine system.Info, config string) string {
	if c := engine.Containerd; c == nil || c.Address != "/run/containerd/containerd.sock" || !usesContainerd(engine) {
		return ""
	}
	root := "/var/lib/containerd"
	text, _ := os.ReadFile(config) // it need not exist
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") {
			break // the root directory is named before all tables
		}
		if name, value, ok := strings.Cut(line, "="); ok && strings.TrimSpace(name) == "root" {
			value, _, _ = strings.Cut(value, "#")
			root = strings.Trim(strings.TrimSpace(value), `"'`)
		}
	}
	if _, err := os.Stat(root); err != nil {
		return ""
	}
	return root
}
