// Command ecs-fence kills a task's container when the task's lease is about to expire. It runs outside the containers,
// and works even if the agent or Docker is down. Package ecs/agent/runtime/fence describes how it works.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"ecs/agent/runtime/fence"
	"ecs/internal/daemon"
	"ecs/internal/telemetry"
)

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	os.Exit(program().Main(os.Args[1:], os.Stdout, os.Stderr, signals))
}

// options holds the command-line settings of ecs-fence.
type options struct {
	socket, stateDir string
	uid              func() int
}

func program() daemon.Program {
	o := &options{uid: os.Geteuid}
	return daemon.Program{Name: "ecs-fence", Summary: "ends the tasks of ECS on this machine at their deadlines",
		Define: o.define, Check: o.check, Run: o.run}
}

func (o *options) define(fs *flag.FlagSet) {
	fs.StringVar(&o.socket, "socket", "/run/ecs/fence.sock", "`PATH` of the socket for agents, which only root may use")
	fs.StringVar(&o.stateDir, "state-dir", "/run/ecs/fence", "`DIRECTORY` for deadlines, on a tmpfs; only one fence may use it")
}

func (o *options) check() error {
	var faults []error
	for name, path := range map[string]string{"socket": o.socket, "state-dir": o.stateDir} {
		if !filepath.IsAbs(path) {
			faults = append(faults, fmt.Errorf("--%s %q: want an absolute path", name, path))
		}
	}
	return errors.Join(faults...)
}

var errNotRoot = errors.New("ecs-fence must run as root to kill the processes of tasks: start its systemd unit, or use sudo")

func (o *options) run(ctx context.Context, log *slog.Logger, _ *telemetry.Ring) error {
	if o.uid() != 0 {
		return errNotRoot
	}
	if err := fence.Prioritise(); err != nil {
		log.Warn("a saturated machine may delay the fence", "err", err)
	}
	return fence.NewServer(fence.ServerConfig{Socket: o.socket, StateDir: o.stateDir, Log: log}).Run(ctx)
}
