package docker

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/system"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/mountinfo"
	"ecs/internal/task"
)

// factsMaxAge is how long the engine's description of itself is cached. To answer, the engine
// runs three programs.
const factsMaxAge = 5 * time.Minute

// initScore is the oom_score_adj that protects PID 1 as long as there is any other process to kill.
const initScore = -999

// Facts describe an engine.
type Facts struct {
	system.Info
	score      int    // the lowest oom_score_adj it can set
	limitsDisk bool   // see canLimitDisk
	layerDirs  string // see findLayerDirs
	read       time.Time
}

// Facts returns the engine's description of itself, which is cached for factsMaxAge.
func (e *Engine) Facts(ctx context.Context) (Facts, error) { return e.factsWithin(ctx, factsMaxAge) }

// factsWithin returns a description that is younger than maxAge.
func (e *Engine) factsWithin(ctx context.Context, maxAge time.Duration) (Facts, error) {
	if known := e.learned.Load(); known != nil && time.Since(known.read) < maxAge {
		return *known, nil
	}
	var f Facts
	err := e.call(ctx, "info", shortCall, func(ctx context.Context) (err error) {
		if f.Info, err = e.client.Info(ctx); err == nil {
			f.score, err = e.lowestScore(ctx)
			mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it there is no limit
			f.limitsDisk = canLimitDisk(f.Driver, f.DockerRootDir, string(mounts))
			f.layerDirs = findLayerDirs(ctx, f.Info)
		}
		return err
	})
	if err != nil {
		return Facts{}, err
	}
	f.read = time.Now()
	e.learned.Store(&f)
	return f, nil
}

// forgetFacts clears the cache, because another engine may answer after a failure.
func (e *Engine) forgetFacts() { e.learned.Store(nil) }

// UsesNFTables reports whether the engine has its firewall rules in nftables.
func (e *Engine) UsesNFTables(ctx context.Context) (bool, error) {
	f, err := e.Facts(ctx)
	return f.FirewallBackend != nil && strings.HasPrefix(f.FirewallBackend.Driver, "nftables"), err
}

// SetsQuota reports whether the engine gives a container with these resources a disk quota.
func (f Facts) SetsQuota(want task.Resources) bool { return want.Disk != 0 && f.limitsDisk }

// DataDir returns the directory in which the engine has the files of its containers.
func DataDir(engine system.Info) string {
	return cmp.Or(layersDir(engine, containerdConfig, machineRoot), engine.DockerRootDir)
}

// imageStore names the engine's image store: containerd's, as in new installations of
// Engine 29, or that of a storage driver.
func imageStore(engine system.Info) string {
	if UsesContainerd(engine) {
		return "containerd image store"
	}
	return engine.Driver + " image store"
}

// UsesContainerd reports whether the engine has the containerd image store.
func UsesContainerd(engine system.Info) bool {
	return slices.ContainsFunc(engine.DriverStatus, func(status [2]string) bool {
		return status[0] == "driver-type" && strings.HasPrefix(status[1], "io.containerd.snapshotter")
	})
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
			holds = m // a later mount hides earlier ones
		}
	}
	return driver == "overlay2" && holds.Kind == "xfs" && slices.Contains(strings.Split(holds.Options, ","), "prjquota")
}

// containerdConfig is the default path of containerd's settings.
const containerdConfig = "/etc/containerd/config.toml"

// layersDir returns the directory of the machine's containerd if the files of containers are
// there. Otherwise they are below the engine's own directory, and it returns "".
// config is the path of containerd's settings, and machine is machineRoot.
func layersDir(engine system.Info, config, machine string) string {
	if c := engine.Containerd; c == nil || c.Address != "/run/containerd/containerd.sock" || !UsesContainerd(engine) {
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
	if !visible(root) && !existsBelow(machine, root) {
		return ""
	}
	return root
}

// pid returns the process at the engine's socket: the engine, or systemd if that
// opened the socket. It returns 0 if the socket is not on this machine.
func (e *Engine) pid(ctx context.Context) (int, error) {
	conn, err := e.client.Dialer()(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	local, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, nil
	}
	return container.PeerPID(local)
}

// lowestScore returns the lowest oom_score_adj that the engine can set. Setting one below
// its own takes a privilege that an engine in a container may lack; it then refuses to
// start the container without saying why.
func (e *Engine) lowestScore(ctx context.Context) (int, error) {
	pid, err := e.pid(ctx)
	if err != nil {
		return 0, err
	}
	if pid == 0 {
		return initScore, nil
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(status)) {
		if caps, ok := strings.CutPrefix(line, "CapEff:"); ok {
			set, err := strconv.ParseUint(strings.TrimSpace(caps), 16, 64)
			if err == nil && set&(1<<unix.CAP_SYS_RESOURCE) == 0 {
				return 0, nil
			}
		}
	}
	return initScore, nil
}
