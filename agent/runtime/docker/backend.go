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
	// killCall is the time limit of a call that kills. It is longer than the engine's own wait for the process.
	killCall = 20 * time.Second
	// eventsTimeout is how long the engine may take to report who sent a signal.
	eventsTimeout = 2 * time.Second
)

// backend implements container.Backend for one container of the engine.
type backend struct {
	engine  *Engine
	record  container.Record
	ulimits bool // the task has limits of its own, which the engine may refuse
	// recreate makes the container again after its network was removed. It is nil without a network.
	recreate func(context.Context) (id string, err error)
	// waitBroke is set when the engine that started the container has gone away.
	waitBroke atomic.Bool
}

func (b *backend) Record() container.Record { return b.record }

func (b *backend) Remove(ctx context.Context) error { return b.engine.remove(ctx, b.record.Container) }

func (b *backend) Close() {}

// Outdated is never true, because the engine keeps its containers up to date or ends them.
func (b *backend) Outdated() bool { return false }

// Launch replaces the container if its network was removed since it was made.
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
		return false, startError(err, b.ulimits)
	}
	return true, err
}

func (b *backend) Wait(ctx context.Context) (code int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The client sends one result or one error, also when ctx ends.
	results, errs := b.engine.client.ContainerWait(ctx, b.record.Container, engineapi.WaitConditionNotRunning)
	select {
	case res := <-results:
		return int(res.StatusCode), nil
	case err := <-errs:
		b.waitBroke.Store(true)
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

// Kill has the engine kill the container, until the engine reports that it does not
// run.
func (b *backend) Kill(ctx context.Context) error {
	for pauses := retryPauses(); ; {
		err := b.engine.call(ctx, "kill", killCall, func(ctx context.Context) error {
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

// KilledFromOutside asks the engine whether a client had it send a signal that explains
// the exit code, and returns the signal, or 0. The engine keeps its last few hundred
// events, and a kill is among the last events of its container.
func (b *backend) KilledFromOutside(ctx context.Context, code int, _ container.Reported) (sig unix.Signal, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	// With an end in the past, the engine sends the events that it has and closes the
	// stream.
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

// EndedWithEngine asks the engine unless the program has succeeded without getting a signal.
// Any other exit may be the engine's doing. Unless it runs with --live-restore, an engine ends
// its containers when it stops and when it starts. It sends a signal through init, after which
// the program may exit with any code. A program may also fail because it can't resolve names
// while the engine is away.
func (b *backend) EndedWithEngine(ctx context.Context, e initwire.Exit) bool {
	if !e.Passed && e.Code == 0 {
		return false
	}
	if b.engine.Away(ctx) {
		return true
	}
	if !b.waitBroke.Load() {
		return false
	}
	sig, err := b.KilledFromOutside(ctx, container.KilledCode, container.Reported{})
	return sig != 0 || err != nil
}

// LayerSize implements container.Backend. Without upperDir it asks the engine, which reports only the bytes.
func (b *backend) LayerSize(ctx context.Context, upperDir string) (runtime.Written, error) {
	if upperDir != "" { // the path is relative if there are many layers (moby, overlay2.go, Driver.Get)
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
