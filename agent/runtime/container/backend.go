// Package container runs a task's program in a container whose PID 1 is ecs-init ("init"), no matter what has started
// the container. The package owns the connection to init and the container's lease. It also owns the directory and the
// record through which the agent's next process adopts the container.
//
// The package does not depend on any engine. A Driver makes the containers, and a Backend represents one container.
//
// Output comes from init, and not from Docker's attach stream. The attach stream can lose the end of the output, and it
// blocks a program whose reader is slow.
//
// To save a container's files, the package freezes the container's cgroup when package savewriter asks for a freeze.
// For a commit, the cgroup is thawed before the tar is sent. The fence ends a frozen container like any other
// container. An agent that adopts a frozen container thaws it.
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
// here go through the container's init and its cgroup.
type Backend interface {
	// Record returns the backend's part of the container's record. Only Launch may change that part.
	Record() Record
	// Launch starts the container's init. mayRun is false only if init has certainly not started.
	Launch(ctx context.Context) (mayRun bool, err error)
	// Wait blocks until the container has ended, or until the backend has lost track of it.
	Wait(ctx context.Context) (code int, err error)
	// State returns ErrNotFound if the container was removed.
	State(ctx context.Context) (State, error)
	// Outdated reports whether the machine's settings have changed, so that a new container would differ from this
	// container.
	Outdated() bool
	// Kill is called when the container could not be killed through its cgroup.
	Kill(ctx context.Context) error
	// KilledFromOutside returns the signal that explains the exit code, if someone other than the agent has sent such a
	// signal. Otherwise it returns 0.
	KilledFromOutside(ctx context.Context, code int, reported Reported) (unix.Signal, error)
	// EndedWithEngine reports whether the program may have ended because the engine stopped.
	EndedWithEngine(ctx context.Context, e initwire.Exit) bool
	// LayerSize measures the container's writable layer. It is called if the container's mounts show no absolute path
	// for that layer, or if the program has exited. upperDir is the relative path that the mounts show, or empty.
	LayerSize(ctx context.Context, upperDir string) (runtime.Written, error)
	// Origin describes the container's image. The caller sets the field Included.
	Origin(ctx context.Context) (runtime.Origin, error)
	// Layers returns the layers of the container's image. root is the overlay that the container has mounted at "/".
	Layers(ctx context.Context, root mountinfo.Mount) (overlaymount.Layers, error)
	// CopyOut does what runtime.Container.CopyOut describes.
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// Remove removes the container in any state.
	Remove(ctx context.Context) error
	// Close releases the resources that this process holds for the container. The container keeps running.
	Close()
}

// State is what a Backend knows about its container.
type State struct {
	Running bool
	// PID is the process ID of the running init, if the backend knows it.
	PID       int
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

// Refused is the error that Launch returns if the OCI runtime or the kernel has refused to start the container.
type Refused struct{ Err error }

// Error returns the text of the cause.
func (r Refused) Error() string { return r.Err.Error() }

// Ended is the result of Backend.Wait. A start also fails with this error if init ends before it has connected.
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
