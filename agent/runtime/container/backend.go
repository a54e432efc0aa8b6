// Package container runs a task's program in a container whose PID 1 is ecs-init, whoever
// has started that container. It owns the connection to init, the container's lease, and the
// directory and record through which the agent's next process adopts the container.
//
// It knows no engine. A Driver makes the containers, and a Backend stands for one of them.
//
// Output comes from init, and not from Docker's attach stream, because that stream can lose the end of the output, and
// blocks a program whose reader is slow.
//
// To save a container's files, the package freezes the cgroup when package savewriter asks for it. For a commit, it thaws the
// cgroup before it sends the tar. The fence ends a frozen container like any other, and an agent thaws a frozen
// container that it adopts.
package container

import (
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/mountinfo"
	"ecs/agent/runtime/overlaymount"
)

// Backend is one container as seen by whatever starts it. Everything that is not listed
// here goes through the container's init and its cgroup.
type Backend interface {
	// Record returns the backend's part of the container's record. Only Launch may change it.
	Record() Record
	// Launch starts the container's init. mayRun is false only if that has certainly not happened.
	Launch(ctx context.Context) (mayRun bool, err error)
	// Wait blocks until the container has ended, or until the backend has lost track of it.
	Wait(ctx context.Context) (code int, err error)
	// State returns ErrNotFound if the container was removed.
	State(ctx context.Context) (State, error)
	// Outdated reports whether a new container would differ from this one, because the machine's settings have changed.
	Outdated() bool
	// Kill is called when the container could not be killed through its cgroup.
	Kill(ctx context.Context) error
	// KilledFromOutside returns the signal that someone else has sent and that explains the exit code, or 0.
	KilledFromOutside(ctx context.Context, code int, reported Reported) (unix.Signal, error)
	// EndedWithEngine reports whether the program may have ended because the engine did.
	EndedWithEngine(ctx context.Context, e initwire.Exit) bool
	// LayerSize measures the container's writable layer if its mounts don't show where that is.
	// upperDir is the relative path that they show instead, or empty if the root is no overlay.
	LayerSize(ctx context.Context, upperDir string) (runtime.Written, error)
	// Origin describes the container's image. It does not set Included.
	Origin(ctx context.Context) (runtime.Origin, error)
	// Layers returns the layers of that image. root is the overlay that the container has mounted at "/".
	Layers(ctx context.Context, root mountinfo.Mount) (overlaymount.Layers, error)
	// CopyOut does what runtime.Container.CopyOut describes.
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// Remove removes the container in any state.
	Remove(ctx context.Context) error
	// Close releases what this process holds of the container, which keeps running.
	Close()
}

// State is what a Backend knows about its container.
type State struct {
	Running   bool
	PID       int // of its init while it runs, if the backend knows it
	ExitCode  int
	OOMKilled bool
}

// Reported says whether init has reported the start and the exit of its program.
type Reported struct{ Start, Exit bool }

var (
	// ErrNotFound is returned by Backend.State for a container that was removed.
	ErrNotFound = errors.New("there is no such container")
	// ErrSilentInit means that the container runs, but its init did not connect.
	ErrSilentInit = fmt.Errorf("its init did not connect in %s", initTimeout)
)

// Refused is the error of a Launch that the OCI runtime or the kernel has refused.
type Refused struct{ Err error }

// Error returns the text of the cause.
func (r Refused) Error() string { return r.Err.Error() }

// Ended is the result of Backend.Wait. It is also the error of a start whose init has ended
// before it connected.
type Ended struct {
	Code int
	Err  error // the backend lost track of the container, for example because the engine restarted
}

// Error says how the container ended.
func (e Ended) Error() string {
	if e.Err != nil {
		return e.Err.Error()
	}
	return fmt.Sprintf("the container ended with code %d", e.Code)
}
