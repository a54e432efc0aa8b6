package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// maxShortages is the maximum size in bytes of a container's shortage file. Each line of that file tells the task's
	// owner why the agent has killed processes of the task. If another line might not fit, the file is emptied first.
	maxShortages = 32 << 10
	// shortageExplains is how long a resource shortage on the node counts as the cause of a SIGKILL. If a program is
	// killed this long or longer after the shortage was recorded, that shortage is not reported as the reason.
	shortageExplains = 10 * time.Second
)

// tenant implements runtime.Tenant. The agent uses it to limit or kill a container when the node runs short of memory
// or processes.
type tenant struct{ c *container }

// Tenant implements runtime.Local.
func (c *container) Tenant() runtime.Tenant { return tenant{c} }

// Tunnel implements runtime.Tenant.
func (t tenant) Tunnel(ctx context.Context) (io.ReadWriteCloser, error) { return t.c.Tunnel(ctx) }

// Cgroup implements runtime.Tenant.
func (t tenant) Cgroup() string { return t.c.procs.cgroup }

// LimitPids implements runtime.Tenant.
func (t tenant) LimitPids(most int64) error { return t.c.limits.limitPids(most) }

// Warn implements runtime.Tenant.
func (t tenant) Warn(reason string) error {
	// Processes of the container are about to be killed. Thaw the container if it is paused, because frozen processes
	// do not die under cgroup v1.
	t.c.pause.interrupt(fmt.Errorf("%w: %s", runtime.ErrSaveLater, reason))
	return t.c.dir.addShortage(reason)
}

// WasWarned implements runtime.Tenant.
func (t tenant) WasWarned() bool {
	_, at := t.c.dir.shortages()
	return !at.IsZero()
}

// Evict implements runtime.Tenant.
func (t tenant) Evict() {
	t.c.markKilled()
	t.c.life.Go(func() {
		if err := t.c.killContainer(t.c.life); err != nil && t.c.life.Err() == nil {
			t.c.log.Warn("could not end a container for which the node has no capacity", "err", err)
		}
	})
}

// shortageOf returns the text for exit.Shortage. The text explains that processes of the task were killed because the
// node ran short of a resource. It is "" if there is no such shortage to report.
func (c *container) shortageOf(exit runtime.Exit) string {
	warnings, at := c.dir.shortages()
	reason := ""
	for _, warning := range warnings {
		// The latest warning explains the exit, except that nothing may hide a kill from a program that seems to have
		// succeeded.
		if exit.Code != 0 || !task.IsShortageKill(reason) {
			reason = warning
		}
	}
	if task.IsShortage(reason) && (exit.Code != KilledCode || exit.StartedAt.Add(exit.Run).Sub(at) < shortageExplains) {
		return reason
	}
	if reserved := c.resources.MemoryReservation; reserved != 0 && c.procs.hadOOMKill() && cgroup.StayedBelowMemoryLimit(c.procs.cgroup) {
		return fmt.Sprintf("%s, and the kernel killed a process of this task, which had reserved %s: use less, or raise resources.memory_reservation",
			task.ShortOfMemory, api.Size(reserved))
	}
	return ""
}

// addShortage appends a line to the container's shortage file. Each line of that file tells the task's owner why the
// agent has killed processes of the task.
func (h Dir) addShortage(reason string) error {
	path, flags := filepath.Join(h.Path, initwire.Shortages), os.O_WRONLY|os.O_CREATE|os.O_APPEND
	if info, err := os.Stat(path); err == nil && info.Size()+initwire.MaxShortage > maxShortages {
		flags |= os.O_TRUNC
	}
	f, err := os.OpenFile(path, flags, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(reason[:min(len(reason), initwire.MaxShortage-1)] + "\n")
	// Chmod is needed, because the agent's umask could make the file unreadable for the container.
	return errors.Join(err, f.Chmod(0o644), f.Close())
}

// shortages returns the warnings to the task's owner about a lack of resources, the latest one last. It also returns when
// that one was written. If there are none, it returns zero values.
func (h Dir) shortages() (warnings []string, at time.Time) {
	path := filepath.Join(h.Path, initwire.Shortages)
	info, err := os.Stat(path)
	if err != nil {
		return nil, at
	}
	text, _ := os.ReadFile(path) // The agent has written the file itself, so only a broken disk fails the read.
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n"), info.ModTime()
}
