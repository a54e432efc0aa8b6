package docker

import (
	"context"
	"io"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/direct"
)

// backend is what differs between a container of the engine and one that is started directly. All else goes
// through its init and its cgroup.
type backend interface {
	// launch starts the container's init.
	launch(ctx context.Context) (phase, error)
	// watch has the container's end reported to attempt.exits. As long as init reports, nothing waits for it.
	watch()
	// state is not nil if there is no error. That for a removed container is one of errdefs.IsNotFound.
	state(ctx context.Context) (*container.State, error)
	// terminate kills the container where that did not work through attempt.cgroup.
	terminate(ctx context.Context) error
	// killedFromOutside returns the signal that someone else had sent and that explains an exit code, or 0.
	killedFromOutside(ctx context.Context, code int) (unix.Signal, error)
	// endedWithEngine reports whether the program may have ended because the engine did.
	endedWithEngine(ctx context.Context, e initwire.Exit) bool
	copyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// destroy removes the container in any state.
	destroy(ctx context.Context) error
}

type (
	viaEngine struct{ *attempt }
	viaDirect struct{ *attempt }
)

// directState belongs to a container that is started directly.
type directState struct {
	*direct.Container
	template   string // the task in the token of its template
	stopSignal string // its image's
}

func (c *attempt) backend() backend {
	if c.direct.Container != nil {
		return viaDirect{c}
	}
	return viaEngine{c}
}

// CopyOut implements runtime.Container.
func (c *attempt) CopyOut(ctx context.Context, path string) (io.ReadCloser, error) {
	return c.backend().copyOut(ctx, path)
}

func (c viaEngine) destroy(ctx context.Context) error { return c.r.remove(ctx, c.id) }
