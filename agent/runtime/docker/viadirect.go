package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// buildDirect makes a container without the engine, unless there is no template of its shape yet. Its id is the
// name of its directory h, and so begins with its token. The error may be a direct.Unsupported.
func (r *Runtime) buildDirect(ctx context.Context, t task.AttemptID, s task.Shape, h hostDir, nonce string, engine facts) (*attempt, error) {
	dir, id := r.directDir(engine.Info), filepath.Base(h.path)
	r.direct.used.Store(&dir)
	earlier, err := direct.List(dir)
	for _, other := range earlier {
		if strings.HasPrefix(other, dirPrefix(t)) {
			err = errors.Join(err, r.remove(ctx, other))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("replace an earlier container: %w", err)
	}
	from, err := r.useTemplate(ctx, s, id)
	if err != nil {
		return nil, err
	}
	made, err := from.Create(filepath.Join(dir, id), direct.Init{Dir: h.path, Nonce: nonce})
	if err != nil {
		r.templates.release(id)
		return nil, err
	}
	c := newAttempt(r, id, h)
	c.setDirect(directState{made, string(from.attemptID.Task), from.stopSignal})
	return c, nil
}

func (c *attempt) setDirect(d directState) {
	c.direct = d
	c.spawn(func() {
		<-c.life.Done()
		d.Close()
	})
}

// listDirect describes the containers that were started directly as the engine describes its own. They may be
// from a process with other settings.
func (r *Runtime) listDirect(ctx context.Context) (found []container.Summary, err error) {
	engine, err := r.info(ctx)
	if err != nil {
		return nil, err
	}
	dir := r.directDir(engine.Info)
	ids, err := direct.List(dir)
	if errors.Is(err, unix.EACCES) {
		return nil, nil // only root makes them
	}
	for _, id := range ids {
		if t, ok := attemptIDOfDir(id); ok {
			r.direct.used.Store(&dir)
			found = append(found, container.Summary{ID: id, Labels: r.labels(t)})
		}
	}
	return found, err
}

func (r *Runtime) removeDirect(ctx context.Context, c *direct.Container) error {
	if err := c.Remove(ctx); err != nil {
		c.Close()
		r.cfg.Metrics.IncrCounter(metricLeaked, 1)
		return err
	}
	r.templates.release(c.ID())
	return nil
}

func (c viaDirect) destroy(ctx context.Context) error {
	return c.r.removeDirect(ctx, c.direct.Container)
}

func (c viaDirect) launch(ctx context.Context) (phase, error) {
	ctx, cancel := context.WithTimeout(ctx, longCall)
	defer cancel()
	return maybeRunning, c.direct.Start(ctx, c.r.direct.current())
}

func (c viaDirect) watch() {
	c.spawn(func() {
		code, err := c.direct.Wait(c.life)
		c.exits <- exitNote{code: code, err: err}
	})
}

func (c viaDirect) state(ctx context.Context) (*container.State, error) {
	if !c.direct.Exists() {
		return nil, errdefs.ErrNotFound
	}
	if !cgroup.Empty(c.cgroup) {
		return &container.State{Running: true}, nil
	}
	code, err := c.direct.Wait(ctx)
	return &container.State{ExitCode: code, OOMKilled: c.hadOOMKill()}, err
}

func (c viaDirect) terminate(ctx context.Context) error { return c.direct.Kill(ctx) }

// killedFromOutside knows only of SIGKILL for init, which the kernel accepts from no process in the container.
// Other signals can come from inside too, so they count as the program's own end.
func (c viaDirect) killedFromOutside(ctx context.Context, _ int) (unix.Signal, error) {
	if c.report.exit != nil {
		return 0, nil
	}
	code, err := c.direct.Wait(ctx)
	if code == killedCode || code == direct.Unknown && c.report.started != nil {
		return unix.SIGKILL, err
	}
	return 0, err
}

func (viaDirect) endedWithEngine(context.Context, initwire.Exit) bool { return false }

func (c viaDirect) copyOut(ctx context.Context, path string) (io.ReadCloser, error) {
	return c.direct.CopyOut(ctx, path)
}
