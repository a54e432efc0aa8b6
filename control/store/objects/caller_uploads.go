package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"ecs/internal/objectstore"
	"ecs/internal/task"
)

const (
	// allMemory is the memory that the uploads of all owners share on this node.
	allMemory = 256 << 20
	// An upload's buffer starts at firstRoom bytes, doubles up to smallRoom, and then grows to a whole object in one step. So uploads that wait
	// for memory hold little of it, and the other uploads can finish.
	firstRoom, smallRoom = 64 << 10, 512 << 10
	// memoryWithin is how long an upload waits for others to free their memory.
	memoryWithin = 10 * time.Second
	// deleteWithin limits each request that removes the objects of a failed upload.
	deleteWithin = 5 * time.Second
)

var (
	// ErrNoStore means that the cluster has no object store.
	ErrNoStore = errors.New("the cluster has no object store")
	// ErrBusy means that the owner's uploads to this node use its whole share of the memory.
	ErrBusy = errors.New("this node is receiving too many files at once")
	// ErrEmpty means that an upload had no content.
	ErrEmpty = errors.New("the tar is empty")
)

type wholePart [objectstore.PartBytes]byte

// Upload writes a stream from a caller to the store. After an error it accepts nothing more. One goroutine at a time may
// use it, and must call Close or Discard in the end.
type Upload struct {
	store   *Store
	ctx     context.Context
	owner   string
	folder  objectstore.Folder
	name    string
	flushed int64
	// part collects the next object. The writer would hold one of the node's few buffers for as long as
	// a slow caller takes to fill it, so it gets only whole objects.
	part   []byte
	writer *objectstore.Writer // nil until the first object is written
	err    error
}

// Begin starts the upload of a named stream into a folder that the state knows. Its memory is charged to owner. If ctx ends,
// objects may remain until their folder is deleted, so a caller of the API must not be able to end it.
func (s *Store) Begin(ctx context.Context, owner string, folder task.ID, name string) *Upload {
	u := &Upload{store: s, ctx: ctx, owner: owner, name: name}
	var ok bool
	if u.folder, ok = s.Folder(folder); !ok {
		u.err = ErrNoStore
	}
	return u
}

// Size returns how many bytes the upload has accepted.
func (u *Upload) Size() int64 { return u.flushed + int64(len(u.part)) }

// Write adds p to the stream. It blocks while the store is behind, but not for long. The error is ErrNoStore, ErrBusy or
// one of the store.
func (u *Upload) Write(p []byte) (n int, err error) {
	for n < len(p) && u.err == nil {
		copied := copy(u.room(), p[n:])
		u.part, n = u.part[:len(u.part)+copied], n+copied
	}
	if u.err != nil {
		u.free()
	}
	return n, u.err
}

// ReadOnce calls Read once, directly into the upload's buffer, and reports whether the reader has reached EOF. An error comes from the
// reader, or is as for Write.
func (u *Upload) ReadOnce(from io.Reader) (done bool, err error) {
	room := u.room()
	if u.err != nil {
		return false, u.err
	}
	n, err := from.Read(room)
	if u.part = u.part[:len(u.part)+n]; errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// room returns the free space at the end of u.part. The result is empty only after an error.
func (u *Upload) room() []byte {
	switch {
	case u.err != nil:
	case len(u.part) == objectstore.PartBytes:
		u.flush()
	case len(u.part) == cap(u.part):
		u.grow()
	}
	return u.part[len(u.part):cap(u.part)]
}

func (u *Upload) grow() {
	room := max(firstRoom, 2*cap(u.part))
	if room > smallRoom {
		room = objectstore.PartBytes
	}
	ctx, cancel := context.WithTimeout(u.ctx, memoryWithin)
	defer cancel()
	if u.store.memory.Await(ctx, u.owner, int64(room-cap(u.part))) != nil {
		u.err = ErrBusy
		return
	}
	if room == objectstore.PartBytes {
		u.part = append(u.store.parts.Get().(*wholePart)[:0], u.part...)
	} else {
		u.part = append(make([]byte, 0, room), u.part...)
	}
}

func (u *Upload) free() {
	if u.part == nil { // the Store may be nil too
		return
	}
	u.store.memory.Release(u.owner, int64(cap(u.part)))
	if cap(u.part) == objectstore.PartBytes {
		u.store.parts.Put((*wholePart)(u.part[:cap(u.part)]))
	}
	u.part = nil
}

func (u *Upload) flush() {
	if u.writer == nil {
		u.writer = u.store.uploader.Writer(u.ctx, u.owner, u.folder, u.name, 0)
	}
	u.flushed += int64(len(u.part))
	_, u.err = u.writer.Write(u.part)
	u.part = u.part[:0]
}

// Finish waits until the store has the whole stream. It fails with ErrEmpty, or with the same errors as Write.
func (u *Upload) Finish() error {
	if u.err != nil || u.Size() == 0 {
		return cmp.Or(u.err, ErrEmpty)
	}
	u.flush()
	return cmp.Or(u.err, u.Close())
}

// Close frees the memory, and waits for the requests in progress. The objects stay until their folder is deleted.
func (u *Upload) Close() error {
	if u.free(); u.writer == nil {
		return nil
	}
	return u.writer.Close()
}

// Discard is like Close, but also deletes the objects. If the store has stalled, it leaves them to the deletion of their
// folder, so that the caller is not delayed once more.
func (u *Upload) Discard() error {
	// Close comes first, because a request that was only cancelled could create its object after the deletion.
	if err := u.Close(); u.writer == nil || errors.Is(err, objectstore.ErrStalled) {
		return nil
	}
	ctx, cancel := context.WithCancel(u.ctx)
	defer cancel()
	silence := time.AfterFunc(deleteWithin, cancel)
	defer silence.Stop()
	for name, err := range u.folder.Store.List(ctx, u.folder.Path+"/") {
		if err == nil && strings.HasPrefix(name, u.name+".") {
			err = u.folder.Store.Delete(ctx, u.folder.Path+"/"+name)
		}
		if err != nil {
			return fmt.Errorf("delete %s/%s: %w", u.folder.Path, u.name, err)
		}
		silence.Reset(deleteWithin)
	}
	return nil
}
