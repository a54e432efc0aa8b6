package save

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"ecs/agent/disk"
	"ecs/agent/runtime"
)

var errDiskNeeded = fmt.Errorf("%w: the disk of its node became nearly full: try again", runtime.ErrSaveLater)

// saveFunc saves the files of a sandbox as an image layer. The runtime.Spool is a temporary file to which the files are
// copied first, so that the sandbox can run while the layer is written. If the Spool is nil, no copy is made.
type saveFunc func(context.Context, runtime.Spool) error

// withSpool creates a temporary file in dir, and calls save() with that file. If the file can't be created or the disk
// has no space for it, save() is called with nil instead.
//
// If the disk runs low during the call, withSpool deletes the file at once and cancels the call's context, which makes
// the save fail. Keeping the file could force the agent to kill a running task to free space.
func withSpool(ctx context.Context, dir string, space *disk.Manager, save saveFunc) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	file, err := createFile(dir)
	if err != nil {
		return save(ctx, nil)
	}
	request := disk.Request{Kind: disk.SaveCopy, Dir: dir, Revoke: func(error) { cancel(errDiskNeeded) }}
	reservation, err := space.Reserve(ctx, request)
	if err != nil {
		discard(file)
		return save(ctx, nil)
	}
	// Delete the file as soon as ctx ends, without waiting for save to return. save sends the files over a gRPC stream,
	// and can block for a long time if the receiver is slow.
	deleted := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(deleted)
		discard(file)
		reservation.Release()
	})
	err = save(ctx, &spool{ctx: ctx, file: file, reservation: reservation})
	if err != nil && context.Cause(ctx) == errDiskNeeded {
		err = errDiskNeeded
	}
	cancel(nil)
	<-deleted
	return err
}

// spool is the temporary file that holds a copy of a sandbox's files during a save. It implements runtime.Spool.
type spool struct {
	ctx         context.Context
	file        *os.File
	reservation *disk.Reservation
	length      int64 // length is the size of the file in bytes.
	used        int64 // used is how many bytes take disk space. Holes in the sparse file do not count.
	reserved    int64 // reserved is how many bytes of disk space have been reserved for the file.
}

// ReadAt implements io.ReaderAt.
func (s *spool) ReadAt(p []byte, at int64) (int, error) { return s.file.ReadAt(p, at) }

// Write appends p to the file. If p contains only zeros, Write leaves a hole in the file, which takes no disk space.
// A sandbox can make a huge file of zeros at once with fallocate, and its copy should not take that space again.
func (s *spool) Write(p []byte) (int, error) {
	at := s.length
	s.length += int64(len(p))
	if bytes.Count(p, []byte{0}) == len(p) {
		if err := s.file.Truncate(s.length); err != nil {
			return 0, err
		}
		return len(p), nil
	}
	s.used += int64(len(p))
	if s.used > s.reserved {
		// Reserve the size of the whole file, although the bytes already written need no more space. This makes the
		// write fail once the file would be larger than the remaining free space. For example, if 10 GB were free
		// before the save, the file can grow to at most 5 GB.
		size := s.used + disk.NextPiece(s.used)
		if s.reservation.Resize(s.ctx, disk.Amount{Bytes: size}) != nil {
			return 0, errDiskNeeded
		}
		s.reserved = size
	}
	return s.file.WriteAt(p, at)
}
