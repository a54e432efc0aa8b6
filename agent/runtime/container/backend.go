// Package container runs a task's program in a container whose PID 1 is ecs-init, or "init" for short. The package
// manages the connection to ecs-init and the container's lease. For each container it keeps a directory and a record
// file, which let a restarted agent adopt (take over) the container.
//
// The package does not depend on a particular container engine. A Driver creates containers, and a Backend controls one
// container.
//
// The program's output is read from init, and not from Docker's attach stream. The attach stream can lose the end of
// the output, and it blocks the program if the reader is slow.
//
// A running container's files can be saved as an image layer (package savewriter). The container's cgroup may be frozen
// during a save, so that the files do not change. Normally the files are first copied to a temporary place, so that the
// cgroup can be thawed before the layer is sent.
//
// If the agent dies during a save, the container does not stay frozen forever. A restarted agent thaws the containers
// that it adopts, and the fence kills even a frozen container when its lease ends.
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

// Backend controls one container through the engine or OCI runtime that starts it. All operations that are not listed
// here go through ecs-init or the container's cgroup.
type Backend interface {
	// Record returns the data that a restarted agent needs to find the container again. It fills in only those fields
	// of the Record that belong to the backend. Their values may change only during Launch.
	Record() Record
	// Launch starts the container with ecs-init as its PID 1. The result mayRun is true if the container may be
	// running, even after an error. It is false only if the container has certainly not started.
	Launch(ctx context.Context) (mayRun bool, err error)
	// Wait blocks until the container has ended, or until the backend has lost track of it.
	Wait(ctx context.Context) (code int, err error)
	// State reports whether the container is running, or how it ended. It returns ErrNotFound if the container was
	// removed.
	State(ctx context.Context) (State, error)
	// Outdated reports whether the machine's settings have changed since this container was created, so that a new
	// container would be set up differently.
	Outdated() bool
	// Kill kills the container through the engine or OCI runtime. It is the fallback when killing the container through
	// its cgroup has failed.
	Kill(ctx context.Context) error
	// KilledFromOutside checks whether the exit code was caused by a signal that came from neither the container nor
	// the agent, such as one from "docker kill". It returns that signal, or 0 if there was none.
	KilledFromOutside(ctx context.Context, code int, reported Reported) (unix.Signal, error)
	// EndedWithEngine reports whether the program may have ended because the engine stopped.
	EndedWithEngine(ctx context.Context, e initwire.Exit) bool
	// LayerSize measures the disk usage of the container's writable layer. The agent calls it when it does not know the
	// layer's absolute path. That happens in two cases:
	//
	//   - The program has exited, or the container's root is not an overlay mount. upperDir is then empty.
	//   - The image has so many layers that Docker mounts them by relative paths. upperDir is then the writable layer's
	//     path, relative to Docker's storage directory.
	LayerSize(ctx context.Context, upperDir string) (runtime.Written, error)
	// Origin describes the image from which the container was started. It need not set the result's field Included,
	// which says whether a save must write the image's files as well as the container's changes. The caller works that
	// out from the container's mounts.
	Origin(ctx context.Context) (runtime.Origin, error)
	// Layers returns the layers of the container's image. root is the overlay that the container has mounted at "/".
	Layers(ctx context.Context, root mountinfo.Mount) (overlaymount.Layers, error)
	// CopyOut returns a tar of the file or directory at path in the container. runtime.Container.CopyOut has the
	// details.
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// Remove removes the container in any state.
	Remove(ctx context.Context) error
	// Close releases the resources that this process holds for the container. The container keeps running.
	Close()
}

// State says whether a container is running, or how it ended.
type State struct {
	Running bool
	// PID is the process ID on the host of the container's PID 1. It is 0 if the backend does not know the ID.
	PID       int
	ExitCode  int
	OOMKilled bool
}

// Reported says which events ecs-init has reported to the agent: the program's start, and the program's exit.
type Reported struct{ Start, Exit bool }

var (
	// ErrNotFound is returned by Backend.State for a container that was removed.
	ErrNotFound = errors.New("there is no such container")
	// ErrSilentInit means that the container is running, but ecs-init did not connect to the agent in time.
	ErrSilentInit = fmt.Errorf("its init did not connect in %s", initTimeout)
)

// Refused is the error that Launch returns if the OCI runtime or the kernel has refused to start the container.
type Refused struct{ Err error }

// Error returns the text of the cause.
func (r Refused) Error() string { return r.Err.Error() }

// Ended holds the result of Backend.Wait. It is also returned as an error if a container ends while it is starting,
// before ecs-init has connected to the agent.
type Ended struct {
	Code int
	// Err is set if the backend lost track of the container, for example because the engine restarted.
	Err error
}

// Error says how the container ended.
func (e Ended) Error() string {
	if e.Err != nil {
		return e.Err.Error()
	}
	return fmt.Sprintf("the container ended with code %d", e.Code)
}
