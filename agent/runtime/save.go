package runtime

import (
	"context"
	"errors"
	"io"
)

// Saveable is implemented by containers whose files can be saved. Saver is called after Start has returned nil, or after Adopt.
type Saveable interface{ Saver() Saver }

// Saver writes the files of a running container as layers of an image, in OCI's format and without compression.
// Errors that the task's owner can act on wrap ErrEnded, ErrCannotSave, ErrTooLarge or ErrSaveLater. After an
// error, what was written must be discarded.
type Saver interface {
	// Origin describes the image from which the container was started.
	Origin(ctx context.Context) (Origin, error)
	// WriteBase writes all files of that image. It is not available if Origin.Included is set.
	WriteBase(ctx context.Context, to io.Writer) error
	// WriteChanges writes what the container has changed. Its processes are paused until the call returns or ctx
	// ends, so the writer should be fast. Calls for the same container wait for each other. Stop, Kill and Remove
	// make the call fail.
	WriteChanges(ctx context.Context, to io.Writer) error
	// Suspend is like WriteChanges, but then calls confirm while the processes are still paused. If confirm returns nil and
	// they have not run meanwhile, Suspend calls ending, which must not use the container, and returns nil. They are
	// then killed and never run again. After an error they go on.
	Suspend(ctx context.Context, to io.Writer, confirm func() error, ending func()) error
}

// Origin is the image from which a container was started.
type Origin struct {
	ID       string // the engine's full id
	Platform string // "linux/amd64"
	Config   []byte // the member "config" of its OCI configuration, as JSON
	// Included means that the engine does not keep the container's changes apart, so WriteChanges writes all its files.
	Included bool
}

// The errors of a Saver. Their texts begin a message for the task's owner.
var (
	ErrCannotSave = errors.New("the task's files cannot be saved")
	ErrTooLarge   = errors.New("the task's files are too large for an image")
	ErrSaveLater  = errors.New("the task's files cannot be saved at the moment")
)
