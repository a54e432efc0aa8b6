package runtime

import (
	"context"
	"errors"
	"io"
)

// Saveable is implemented by containers whose files can be saved. Saver is called after Start has returned nil, or
// after Adopt.
type Saveable interface{ Saver() Saver }

// Saver writes the files of a running container as layers of an image, in OCI's format and without compression.
// Errors that the task's owner can act on wrap ErrEnded, ErrCannotSave, ErrTooLarge or ErrSaveLater. After an
// error, what was written must be discarded.
type Saver interface {
	// Origin describes the image from which the container was started.
	Origin(ctx context.Context) (Origin, error)
	// WriteBase writes all files of that image. It is not available if Origin.Included is set.
	WriteBase(ctx context.Context, to io.Writer) error
	// WriteLayer writes the last count of some layers as one, and returns the size of its files.
	// The layers are the lowest of Origin.Layers.
	// The error wraps ErrCannotSave if only WriteBase can express its files.
	WriteLayer(ctx context.Context, layers []Layer, count int, to io.Writer) (LayerSize, error)
	// Unchanged reports whether the files are known to be those of the saved layers, or those of the container's image
	// if there are none. It returns false if a merge of the layers would free much space. It does not pause the
	// container.
	Unchanged(ctx context.Context, q SaveRequest) bool
	// WriteChanges writes what the container has changed, as it was at one moment, except for what is in the saved
	// layers that it keeps. It writes nothing if those have everything. The processes are paused briefly, or for as
	// long as the writer needs if the spool has no room. Stop, Kill and Remove make the call fail.
	WriteChanges(ctx context.Context, to io.Writer, q SaveRequest) (Changes, error)
	// Suspend is like WriteChanges, but then calls confirm while the processes are still paused. If confirm returns nil
	// and they have not run meanwhile, Suspend calls ending, which must not use the container, and returns nil. They
	// are then killed and never run again. After an error they go on.
	Suspend(ctx context.Context, to io.Writer, q SaveRequest, confirm func(Changes) error, ending func()) error
}

// LayerSize estimates the disk space of an unpacked layer, in bytes.
type LayerSize struct {
	Data int64
	// Holes is the additional space on a node that fills the holes of sparse files.
	Holes int64
}

// SaveRequest says what a save can build on. With the zero value, all changes are written while the container is
// paused.
type SaveRequest struct {
	Saved     []string // the digests of the layers of an image that was saved from this container, the lowest first
	MaxGrowth int64    // by how many unpacked bytes that image may grow
	Quota     int64    // layers are merged only as far as the new one stays within so many bytes; 0: there is no limit
	Spool     Spool    // may be nil
}

// Spool is an empty temporary file. Write fails if the disk has no room, and is not called again then.
type Spool interface {
	io.Writer
	io.ReaderAt
}

// Changes describes a save.
type Changes struct {
	// Layers are the digests of all layers above the container's image: those that are kept, and then the one that was
	// written, if any.
	Layers []string
	// Freeze is higher for a later moment of the container, also after a restart of the agent. It is positive.
	Freeze int64
}

// Origin is the image from which a container was started.
type Origin struct {
	ID       string // a digest that only images with the same files have; the engine's id, if the image is the engine's
	Platform string // "linux/amd64"
	Config   []byte // the member "config" of its OCI configuration, as JSON
	// Included means that the engine does not keep the container's changes apart, so WriteChanges writes all its files.
	Included bool
	// Layers begin with the lowest. They are nil if they cannot be read one by one.
	Layers []Layer
	// DiffIDs are the digests by which the engine knows these layers. They are nil if the image is not the engine's.
	DiffIDs []string
}

// Layer is a layer of an image that is unpacked on this node.
type Layer struct {
	// Content is a digest that only layers with the same files have, on any node. An owner stores the layer under it.
	Content string `json:"content"`
	Dir     string `json:"dir"`
}

// The errors of a Saver. Their texts begin a message for the task's owner.
var (
	ErrCannotSave = errors.New("the task's files cannot be saved")
	ErrTooLarge   = errors.New("the task's files are too large for an image")
	ErrSaveLater  = errors.New("the task's files cannot be saved at the moment")
)
