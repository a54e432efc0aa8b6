// Package enroll creates a cluster and joins machines to it.
//
// A new daemon waits for its certificate. This package gets the certificate and the cluster's
// keys, writes them where the daemon expects them, and tells the daemon through its admin socket
// to continue. Every step can be repeated after a failure. Progress goes to a function called
// say; the package prints nothing itself.
package enroll

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/internal/wait"
	"ecs/ops/usage"
	"ecs/proto/api"
)

// The default directories of the daemons.
const (
	ControlDir = "/var/lib/ecs/control"
	AgentDir   = "/var/lib/ecs/agent"
	// ConfigDir is the only directory in which root writes files for a daemon that runs as
	// another user. It belongs to root, so no other user can redirect the files with links.
	ConfigDir = "/etc/ecs"
	// BackupKey is where `ecsctl cluster init` leaves the private key for backups. No daemon needs it.
	BackupKey = ConfigDir + "/backup.key"
)

// Daemon is a control node or an agent on this machine.
type Daemon struct {
	Admin *admin.Client
	About admin.About // the daemon's state when Connect asked for it
}

// Files returns where the daemon has or expects its files.
func (d Daemon) Files() *admin.Awaited { return cmp.Or(d.About.Awaits, d.About.Has) }

// Noun returns what messages call the daemon of a role.
func Noun(role string) string {
	if role == api.NodeControl {
		return "control node"
	}
	return role
}

// Connect asks the daemon of a data directory for its state. If systemd is starting the daemon,
// as it does after the package was installed, Connect waits for it.
func Connect(ctx context.Context, dir string) (d Daemon, err error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	d.Admin = admin.NewClient(dir)
	for {
		d.About, err = d.Admin.About(ctx)
		if !NotRunning(err) || !startedBySystemd(ctx, dir) || wait.Sleep(ctx, 200*time.Millisecond) != nil {
			return d, err
		}
	}
}

// awaitData waits until a control node has read its data, and returns it with the state that it has then.
func (d Daemon) awaitData(ctx context.Context) (_ Daemon, err error) {
	for giveUp := time.Now().Add(startTimeout); d.About.Starting; {
		if time.Now().After(giveUp) {
			return d, errors.New("the control node is still reading its data: wait, then run this command again")
		}
		if err = wait.Sleep(ctx, 100*time.Millisecond); err != nil {
			return d, err
		}
		if d.About, err = d.Admin.About(ctx); err != nil {
			return d, err
		}
	}
	return d, nil
}

// NotRunning reports whether err means that no daemon listens on the admin socket.
func NotRunning(err error) bool {
	return errors.Is(err, admin.ErrNotRunning) || errors.Is(err, fs.ErrNotExist)
}

// startedBySystemd reports whether systemd has started the daemon of a default data directory.
func startedBySystemd(ctx context.Context, dir string) bool {
	unit := map[string]string{ControlDir: "ecs-control", AgentDir: "ecs-agent"}[dir]
	if unit == "" {
		return false
	}
	return slices.Contains([]string{"active", "activating"}, unitProperty(ctx, unit, "ActiveState"))
}

// CheckRole returns an error unless role is empty or the role of a node.
func CheckRole(role string) error {
	if role != "" && role != api.NodeControl && role != api.NodeAgent {
		return usage.Errorf("--role %q: want %s or %s", role, api.NodeControl, api.NodeAgent)
	}
	return nil
}

// defaultDirs are the data directories of the control node and of the agent, in this order.
var defaultDirs = []string{ControlDir, AgentDir}

var errTwoDaemons = usage.Errorf("a control node and an agent are running on this machine: choose one with --role %s or --role %s", api.NodeControl, api.NodeAgent)

// candidates returns the data directories in which to look for a daemon.
func candidates(dataDir, role string) []string {
	switch {
	case dataDir != "":
		return []string{dataDir}
	case role == api.NodeControl:
		return defaultDirs[:1]
	case role == api.NodeAgent:
		return defaultDirs[1:]
	}
	return defaultDirs
}

// FindJoining returns the daemon that is to join a cluster. If neither dataDir nor role is given
// and two daemons run, it chooses the one that has more steps left to do.
func FindJoining(ctx context.Context, dataDir, role string) (Daemon, error) {
	if err := CheckRole(role); err != nil {
		return Daemon{}, err
	}
	dirs := candidates(dataDir, role)
	all, err := running(ctx, dirs)
	if err != nil {
		return Daemon{}, err
	}
	if role != "" && all[0].About.Role != role {
		return Daemon{}, usage.Errorf("the daemon with its data in %s has the role %s, not %s", dirs[0], all[0].About.Role, role)
	}
	for _, stepDone := range []func(Daemon) bool{
		func(d Daemon) bool { return d.About.Awaits == nil },
		func(d Daemon) bool { return d.About.Member },
		func(Daemon) bool { return false },
	} {
		if found := slices.DeleteFunc(slices.Clone(all), stepDone); len(found) == 1 {
			return found[0], nil
		}
	}
	return Daemon{}, errTwoDaemons
}

// running returns the daemons that answer in these data directories, or an error if none does.
func running(ctx context.Context, dirs []string) (all []Daemon, err error) {
	var faults []error
	for _, dir := range dirs {
		if d, err := Connect(ctx, dir); err == nil {
			all = append(all, d)
		} else if !NotRunning(err) {
			faults = append(faults, err)
		}
	}
	if len(all) > 0 {
		return all, nil
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return nil, usage.Errorf("no daemon with its data in %s is running on this machine: start it (systemctl start ecs-control or ecs-agent; if it ends, see journalctl -u), "+
		"or use --data-dir", strings.Join(dirs, " or "))
}

// FindLeaving returns the daemon that is to leave its cluster. dataDir and role may be empty.
func FindLeaving(dataDir, role string) (*admin.Client, error) {
	if err := CheckRole(role); err != nil {
		return nil, err
	}
	dirs := candidates(dataDir, role)
	found := slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, admin.Socket))
		return dataDir == "" && errors.Is(err, fs.ErrNotExist)
	})
	switch len(found) {
	case 0:
		return nil, usage.Errorf("no daemon with its data in %s is running on this machine: start it, or use --data-dir", strings.Join(dirs, " or "))
	case 1:
		return admin.NewClient(found[0]), nil
	}
	return nil, errTwoDaemons
}
