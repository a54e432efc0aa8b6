package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	engineapi "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/container/initwire"
)

const (
	// killTimeout is the timeout for asking Docker to kill a container. It must be longer than the time that Docker
	// waits for the process to exit before responding.
	killTimeout = 20 * time.Second
	// eventsTimeout is the timeout for reading a container's past events from Docker. The events show which signals
	// Docker has sent to the container.
	eventsTimeout = 2 * time.Second
)

// backend implements container.Backend for one container of the engine.
type backend struct {
	engine     *Engine
	record     container.Record
	hasUlimits bool // hasUlimits is true if the task sets its own ulimits, which the engine may refuse.
	// recreate creates the container again after its Docker network was removed. It is nil if the container has no
	// network.
	recreate func(context.Context) (id string, err error)
	// waitFailed is set when the call that waits for the container's exit has failed. Such a failure suggests that the
	// engine has stopped or restarted.
	waitFailed atomic.Bool
}

func (b *backend) Record() container.Record { return b.record }

func (b *backend) Remove(ctx context.Context) error { return b.engine.remove(ctx, b.record.Container) }

func (b *backend) Close() {}

// Outdated reports whether the machine's settings have changed so that a new container would be set up differently. It
// is always false for a container that Docker manages. When Docker's settings change, Docker either applies the change
// to the container or ends the container.
func (b *backend) Outdated() bool { return false }

// Launch starts the container. If the container's Docker network has been removed, Launch creates the network and the
// container again, and starts the new container.
func (b *backend) Launch(ctx context.Context) (mayRun bool, err error) {
	if mayRun, err = b.start(ctx); b.recreate == nil || !networkGone(err) {
		return mayRun, err
	}
	b.engine.log.Info("the network for tasks was removed, creating it again", "container", container.ShortID(b.record.Container))
	if err := b.Remove(ctx); err != nil {
		return false, err
	}
	id, err := b.recreate(ctx)
	if err != nil {
		return false, err
	}
	b.record.Container = id
	return b.start(ctx)
}

func (b *backend) start(ctx context.Context) (mayRun bool, err error) {
	err = b.engine.call(ctx, "start", longCall, func(ctx context.Context) error {
		return b.engine.client.ContainerStart(ctx, b.record.Container, engineapi.StartOptions{})
	})
	if isRefusal(err) {
		return false, startError(err, b.hasUlimits)
	}
	return true, err
}

func (b *backend) Wait(ctx context.Context) (code int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The Docker client always sends one result or one error, even if ctx ends. So the select needs no case for ctx.
	results, errs := b.engine.client.ContainerWait(ctx, b.record.Container, engineapi.WaitConditionNotRunning)
	select {
	case res := <-results:
		return int(res.StatusCode), nil
	case err := <-errs:
		b.waitFailed.Store(true)
		return 0, err
	}
}

func (b *backend) State(ctx context.Context) (container.State, error) {
	found, err := b.engine.inspect(ctx, b.record.Container)
	switch {
	case errdefs.IsNotFound(err):
		return container.State{}, container.ErrNotFound
	case err != nil:
		return container.State{}, err
	case found.ContainerJSONBase == nil || found.State == nil:
		return container.State{}, errors.New("the engine returned no state")
	}
	s := found.State
	return container.State{Running: s.Running || s.Restarting, PID: s.Pid, ExitCode: s.ExitCode, OOMKilled: s.OOMKilled}, nil
}

// Kill asks the engine to kill the container. It repeats the request until the engine reports that the container has
// stopped or is gone.
func (b *backend) Kill(ctx context.Context) error {
	for pauses := retryPauses(); ; {
		err := b.engine.call(ctx, "kill", killTimeout, func(ctx context.Context) error {
			return b.engine.client.ContainerKill(ctx, b.record.Container, "KILL")
		})
		if errdefs.IsNotFound(err) {
			return nil
		}
		state, look := b.State(ctx)
		switch {
		case errors.Is(look, container.ErrNotFound):
			return nil
		case look != nil:
			return errors.Join(err, look)
		case !state.Running:
			return nil
		}
		if pauses.Wait(ctx) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// KilledFromOutside finds out whether a client of the engine has ended the container, for example with `docker kill`.
// It returns the signal that explains the exit code, or 0 if the engine has sent no such signal.
//
// It searches the engine's events. The engine keeps only a few hundred events, but that is enough because the kill is
// recent.
func (b *backend) KilledFromOutside(ctx context.Context, code int, _ container.Reported) (sig unix.Signal, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	// The option Until is set to the current time, which has passed by the time Docker reads it. Docker therefore sends
	// its stored events and closes the stream, instead of waiting for new events.
	now := time.Now()
	messages, errs := b.engine.client.Events(ctx, events.ListOptions{
		Since: "1",
		Until: fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond()),
		Filters: filters.NewArgs(filters.Arg("type", "container"),
			filters.Arg("container", b.record.Container), filters.Arg("event", "kill")),
	})
	for {
		select {
		case m := <-messages:
			n, err := strconv.Atoi(m.Actor.Attributes["signal"])
			if err == nil && (code == container.SignalCodes+n || code == container.KilledCode) {
				sig = unix.Signal(n)
			}
		case err := <-errs:
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return sig, err
		}
	}
}

// EndedWithEngine reports whether the program may have ended because the Docker daemon stopped. It returns false at
// once if the program exited with 0 and received no signal from outside.
//
// In all other cases, the exit code does not help, because a stopping daemon can cause any code:
//
//   - Without --live-restore, the daemon sends its containers a signal to end them, both when it stops and when
//     it starts again. ecs-init forwards that signal to the program, which may then exit with any code.
//   - A program may fail because it can't resolve host names while the daemon is down.
func (b *backend) EndedWithEngine(ctx context.Context, e initwire.Exit) bool {
	if !e.Passed && e.Code == 0 {
		return false
	}
	if b.engine.Away(ctx) {
		return true
	}
	if !b.waitFailed.Load() {
		return false
	}
	sig, err := b.KilledFromOutside(ctx, container.KilledCode, container.Reported{})
	return sig != 0 || err != nil
}

// LayerSize measures the files that the container has written. upperDir is the directory of those files, relative to
// the directory of the engine's storage driver. If upperDir is empty, LayerSize asks the engine, which reports bytes
// but no inodes.
func (b *backend) LayerSize(ctx context.Context, upperDir string) (runtime.Written, error) {
	// upperDir comes from the container's mount options. For an image with many layers, Docker keeps those options
	// short by using relative paths (moby, overlay2.go, Driver.Get).
	if upperDir != "" {
		engine, err := b.engine.Facts(ctx)
		if err != nil {
			return runtime.Written{}, err
		}
		return container.DiskUse(ctx, filepath.Join(engine.DockerRootDir, engine.Driver, upperDir))
	}
	found, _, err := b.engine.client.ContainerInspectWithRaw(ctx, b.record.Container, true)
	if err != nil || found.ContainerJSONBase == nil || found.SizeRw == nil {
		return runtime.Written{}, err
	}
	return runtime.Written{Bytes: *found.SizeRw}, nil
}
