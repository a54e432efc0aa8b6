package runtime

import (
	"context"
	"errors"
	"io"
)

// Saveable is implemented by containers whose files can be saved. Call its method only on a container whose Start has
// returned nil, or on one that Adopt has returned.
type Saveable interface{ Saver() Saver }

// Saver writes the files of a running container as layers of an image, in OCI's format and without compression.
// Errors that the task's owner can act on wrap ErrEnded, ErrCannotSave, ErrTooLarge or ErrSaveLater. After an
// error, what was written must be discarded.
type Saver interface {
	// Origin describes the image from which the container was started.
	Origin(ctx context.Context) (Origin, error)
	// WriteBase writes all files of the image from which the container was started, as one layer. It fails if
	// Origin.Included is set.
	WriteBase(ctx context.Context, to io.Writer) error
	// WriteLayer merges consecutive layers of the container's image and writes them as one layer. It returns the disk
	// space that this layer takes once it is unpacked.
	//
	// The parameter layers must be a prefix of Origin.Layers. The parameter count says how many layers at the end of
	// that prefix are merged. For example, if the prefix is [a, b, c] and count is 2, the new layer replaces b and c.
	//
	// The error wraps ErrCannotSave if the files depend on another layer in a way that a tar cannot express. The caller
	// can then use WriteBase instead.
	WriteLayer(ctx context.Context, layers []Layer, count int, to io.Writer) (LayerSize, error)
	// Unchanged reports whether a save can be skipped because the container's files are known to match the earlier save
	// in q.Saved. If q.Saved is empty, the files must match the container's image instead. Unchanged does not pause the
	// container.
	//
	// Even if the files match, Unchanged returns false if a new save would free much space by merging the saved layers.
	// For example, the older layers may still hold large files that were deleted later.
	Unchanged(ctx context.Context, q SaveRequest) bool
	// WriteChanges writes the container's changed files as one layer, which shows them as they were at one moment. The
	// new layer goes on top of the layers from earlier saves that WriteChanges decides to keep. If the kept layers
	// already hold all changes, nothing is written.
	//
	// The container's processes are paused briefly. If q.Spool has no room, they stay paused until the whole layer is
	// written. Stopping, killing or removing the container makes the call fail.
	WriteChanges(ctx context.Context, to io.Writer, q SaveRequest) (Changes, error)
	// Suspend saves the container's files and then ends the container. It takes these steps:
	//  1. Pause the container's processes, and write the changes as WriteChanges does.
	//  2. Call confirm(), which should return nil once the changes are safely stored. The processes stay paused.
	//  3. If confirm() returns nil and the processes have been paused throughout, call ending() to announce that
	//     the container will be killed. That callback must not use the container.
	//
	// After step 3, Suspend returns nil, and the processes are killed without running again. If Suspend returns an
	// error, the processes resume.
	Suspend(ctx context.Context, to io.Writer, q SaveRequest, confirm func(Changes) error, ending func()) error
}

// LayerSize estimates the disk space of an unpacked layer, in bytes.
type LayerSize struct {
	Data int64
	// Holes is the total size of the holes in sparse files. A node that cannot keep files sparse needs this much space
	// in addition to Data.
	Holes int64
}

// SaveRequest holds the parameters of a save. With the zero value, the save reuses no earlier layers, and keeps the
// container paused while it writes all changes.
type SaveRequest struct {
	// Saved lists the layer digests of an image that was saved from this container earlier, the lowest layer first.
	Saved []string
	// MaxGrowth is the number of bytes by which the unpacked image may grow, compared with the image in Saved.
	MaxGrowth int64
	// Quota limits merging. A save may merge earlier layers into the new layer, which then replaces them. It does so
	// only while the new layer stays below Quota bytes. Zero means no limit. The save merges more than Quota allows if
	// that is needed to keep the image within MaxGrowth, or within the limit on the number of layers.
	Quota int64
	// Spool is a temporary file for copies of the changed files. The new layer is written from these copies, so the
	// container can keep running meanwhile. If Spool is nil, the container stays frozen until the layer has been
	// written.
	Spool Spool
}

// Spool is a temporary file that holds copies of a container's changed files while the container is being saved. It
// must be empty at first. Write fails if the disk is full, and is not called again after that.
type Spool interface {
	io.Writer
	io.ReaderAt
}

// Changes is the result of a save.
type Changes struct {
	// Layers lists the digests of all layers on top of the container's image. The layers that were kept from earlier
	// saves come first. The new layer comes last, if the save has written one.
	Layers []string
	// Freeze is a positive number that says when this save last froze (paused) the container. Of two saves of one
	// container, the one with the higher number has the newer files. That holds even if the agent has restarted between
	// them.
	Freeze int64
	// Busy is true if Suspend has found processes of the user, or could not rule them out; see sandbox.HasWork.
	Busy bool
}

// Origin is the image from which a container was started.
type Origin struct {
	// ID is a digest that identifies the image: two images with the same ID have the same files. For an image that the
	// container engine stores, ID is the engine's image id.
	ID       string
	Platform string // Platform has the form "linux/amd64".
	Config   []byte // Config is the field "config" of the image's OCI configuration, as JSON.
	// Included is true if a save (WriteChanges) includes the image's files as well as the container's changes. That is
	// necessary if the engine does not store the changes separately from the image.
	Included bool
	// Layers lists the image's layers, the lowest first. It is nil if the agent cannot read each layer separately.
	Layers []Layer
	// DiffIDs lists the engine's digests of the image's layers. It is nil if the engine does not store the image.
	DiffIDs []string
}

// Layer is a layer of an image that is unpacked on this node.
type Layer struct {
	// Content is a digest that identifies the layer: two layers with the same Content have the same files, even on
	// different nodes. The cluster looks up an owner's stored layers by this digest.
	Content string `json:"content"`
	Dir     string `json:"dir"`
}

// These errors say why a container's files could not be saved as an image. The methods of Saver wrap them to add
// details. The task's owner sees the error's text, followed by those details.
var (
	ErrCannotSave = errors.New("the task's files cannot be saved")
	ErrTooLarge   = errors.New("the task's files are too large for an image")
	ErrSaveLater  = errors.New("the task's files cannot be saved at the moment")
)
