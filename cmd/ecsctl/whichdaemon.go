package main

import (
	"context"
	"errors"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/proto/api"
)

// daemonHere is a daemon on this machine.
type daemonHere struct {
	*admin.Client
	about admin.About
}

// toJoin returns the daemon that is to join a cluster: the one with the given data
// directory or role, or else the one with the most steps left.
func toJoin(ctx context.Context, dataDir, role string) (daemonHere, error) {
	dirs := dataDirs
	switch {
	case role != "" && role != api.NodeControl && role != api.NodeAgent:
		return daemonHere{}, usage("--role %q: want %s or %s", role, api.NodeControl, api.NodeAgent)
	case dataDir != "":
		dirs = []string{dataDir}
	case role == api.NodeControl:
		dirs = dataDirs[:1]
	case role == api.NodeAgent:
		dirs = dataDirs[1:]
	}
	all, err := running(ctx, dirs)
	if err != nil {
		return daemonHere{}, err
	}
	if role != "" && all[0].about.Role != role {
		return daemonHere{}, usage("the daemon with its data in %s has the role %s, not %s", dirs[0], all[0].about.Role, role)
	}
	for _, further := range []func(daemonHere) bool{
		func(d daemonHere) bool { return d.about.Awaits != nil },
		func(d daemonHere) bool { return !d.about.Member },
		func(daemonHere) bool { return true },
	} {
		if found := slices.DeleteFunc(slices.Clone(all), func(d daemonHere) bool { return !further(d) }); len(found) == 1 {
			return found[0], nil
		}
	}
	return daemonHere{}, usage("a control node and an agent are running on this machine: choose one with --role %s or --role %s", api.NodeControl, api.NodeAgent)
}

// running returns the daemons that answer and have their data in one of the directories.
// If there is none it returns an error.
func running(ctx context.Context, dirs []string) (all []daemonHere, err error) {
	var faults []error
	for _, dir := range dirs {
		daemon := admin.NewClient(dir)
		about, err := aboutDaemon(ctx, daemon, dir)
		if notRunning(err) {
			continue
		}
		if err != nil {
			faults = append(faults, err)
			continue
		}
		all = append(all, daemonHere{daemon, about})
	}
	if len(all) > 0 {
		return all, nil
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return nil, usage("no daemon with its data in %s is running on this machine: start it (systemctl start ecs-control or ecs-agent; if it ends, see journalctl -u), "+
		"or use --data-dir", strings.Join(dirs, " or "))
}

const (
	// socketWithin is how long a daemon that systemd has just started may take to answer.
	socketWithin = 15 * time.Second
	socketRetry  = 200 * time.Millisecond
)

// aboutDaemon asks the daemon of a data directory for its state. It waits for a daemon that
// systemd is starting, as after the installation of its package.
func aboutDaemon(ctx context.Context, daemon *admin.Client, dir string) (admin.About, error) {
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
	units := map[string]string{dataDirs[0]: "ecs-control", dataDirs[1]: "ecs-agent"}
	if units[dir] == "" {
		return false
	}
	state, err := exec.CommandContext(ctx, "systemctl", "show", "--property=ActiveState", "--value", units[dir]).Output()
	return err == nil && slices.Contains([]string{"active", "activating"}, strings.TrimSpace(string(state)))
}
