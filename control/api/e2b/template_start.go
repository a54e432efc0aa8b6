package e2b

import (
	"context"
	"errors"

	"ecs/control/api/route"
	"ecs/control/api/tunnel"
	"ecs/control/sandbox/templates"
	"ecs/internal/task"
)

func isBuild(t *task.Task) bool { return t.Spec.Labels[task.BuildLabel] != "" }

// started waits until the start command of a sandbox's template is ready, if there is one. Each new container runs
// that command by itself.
func (h launcher) started(r *route.Request, t *task.Task) error {
	if !task.IsStoredImage(t.Spec.Image) {
		return nil
	}
	err := templates.AwaitReady(r.Context(), h.Dialer.Client(t))
	if errors.As(err, new(templates.Failure)) {
		return invalid("the sandbox of the template %s has not become ready: %v", templateID(t.Spec.Image), err)
	}
	return tunnel.Problem(err)
}

// awaitRestart is like started, for a sandbox that may just have got a new container through a move or an automatic
// resume. If the start command has failed, the call goes on, so that its caller can find out why.
func (c call) awaitRestart(ctx context.Context) error {
	a := c.task.Live()
	settled := a != nil && (a.Number == 1 || !a.StartedAt.IsZero() && c.Now().Sub(a.StartedAt) > templates.ReadyWithin)
	if settled || !task.IsStoredImage(c.task.Spec.Image) {
		return nil
	}
	if err := templates.AwaitReady(ctx, c.Client); !errors.As(err, new(templates.Failure)) {
		return err
	}
	return nil
}
