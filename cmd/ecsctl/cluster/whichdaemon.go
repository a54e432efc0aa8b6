package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/daemon/admin"
	"ecs/proto/api"
)

// DaemonHere is a daemon on this machine.
type DaemonHere struct {
	*admin.Client
	State admin.About
}

// toJoin returns the daemon that is to join a cluster: the one with the given data
// directory or role, or else the one with the most steps left.
func toJoin(ctx context.Context, dataDir, role string) (DaemonHere, error) {
	dirs := DataDirs
	switch {
	case role != "" && role != api.NodeControl && role != api.NodeAgent:
		return DaemonHere{}, cli.Usagef("--role %q: want %s or %s", role, api.NodeControl, api.NodeAgent)
	case dataDir != "":
		dirs = []string{dataDir}
	case role == api.NodeControl:
		dirs = DataDirs[:1]
	case role == api.NodeAgent:
		dirs = DataDirs[1:]
	}
	all, err := running(ctx, dirs)
	if err != nil {
		return DaemonHere{}, err
	}
	if role != "" && all[0].State.Role != role {
		return DaemonHere{}, cli.Usagef("the daemon with its data in %s has the role %s, not %s", dirs[0], all[0].State.Role, role)
	}
	for _, further := range []func(DaemonHere) bool{
		func(d DaemonHere) bool { return d.State.Awaits != nil },
		func(d DaemonHere) bool { return !d.State.Member },
		func(DaemonHere) bool { return true },
	} {
		if found := slices.DeleteFunc(slices.Clone(all), func(d DaemonHere) bool { return !further(d) }); len(found) == 1 {
			return found[0], nil
		}
	}
	return DaemonHere{}, cli.Usagef("a control node and an agent are running on this machine: choose one with --role %s or --role %s", api.NodeControl, api.NodeAgent)
}

// running returns the daemons that answer and have their data in one of the directories.
// If there is none it returns an error.
func running(ctx context.Context, dirs []string) (all []DaemonHere, err error) {
	var faults []error
	for _, dir := range dirs {
		daemon := admin.NewClient(dir)
		about, err := AboutDaemon(ctx, daemon, dir)
		if notRunning(err) {
			continue
		}
		if err != nil {
			faults = append(faults, err)
			continue
		}
		all = append(all, DaemonHere{daemon, about})
	}
	if len(all) > 0 {
		return all, nil
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return nil, cli.Usagef("no daemon with its data in %s is running on this machine: start it (systemctl start ecs-control or ecs-agent; if it ends, see journalctl -u), "+
		"or use --data-dir", strings.Join(dirs, " or "))
}

const (
	// socketWithin is how long a daemon that systemd has just started may take to answer.
	socketWithin = 15 * time.Second
	socketRetry  = 200 * time.Millisecond
)

// AboutDaemon asks the daemon of a data directory for its state. It waits for a daemon that
// systemd is starting, as after the installation of its package.
func AboutDaemon(ctx context.Context, daemon *admin.Client, dir string) (admin.About, error) {
	ctx, cancel := context.WithTimeout(ctx, socketWithin)
	defer cancel()
	for {
		about, err := daemon.About(ctx)
		if !notRunning(err) || !started(ctx, dir) {
			return about, err
		}
		select {
		case <-time.After(socketRetry):
		case <-ctx.Done():
			return about, err
		}
	}
}

// notRunning reports whether no daemon listens on the socket that err is about.
func notRunning(err error) bool {
	return errors.Is(err, admin.ErrNotRunning) || errors.Is(err, fs.ErrNotExist)
}

// started reports whether systemd has started the daemon of a default data directory.
func started(ctx context.Context, dir string) bool {
	units := map[string]string{DataDirs[0]: "ecs-control", DataDirs[1]: "ecs-agent"}
	if units[dir] == "" {
		return false
	}
	state, err := exec.CommandContext(ctx, "systemctl", "show", "--property=ActiveState", "--value", units[dir]).Output()
	return err == nil && slices.Contains([]string{"active", "activating"}, strings.TrimSpace(string(state)))
}
