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

// saveFunc saves the files of a sandbox. It copies them to the spool first, unless the spool is nil.
type saveFunc func(context.Context, runtime.Spool) error

// withSpool calls save with a file in dir, or with nil if the disk has no space for one.
//
// If tasks need the space later, the file is deleted at once and the call fails. The agent would otherwise have to end
// one of those tasks.
func withSpool(ctx context.Context, dir string, space *disk.Manager, save saveFunc) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	request := disk.Request{Kind: disk.Copy, Revoke: func(error) { cancel(errDiskNeeded) }}
	reservation, err := space.Reserve(ctx, request)
	if err != nil {
		return save(ctx, nil)
	}
	file, err := createFile(dir)
	if err != nil {
		reservation.Release()
		return save(ctx, nil)
	}
	// The file is deleted as soon as ctx ends, because save may be waiting for a slow caller then.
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

// spool implements runtime.Spool.
type spool struct {
	ctx         context.Context
	file        *os.File
	reservation *disk.Reservation
	length      int64 // of the file, in bytes
	used        int64 // the part of length that is not in holes
	reserved    int64 // the value up to which used may grow without asking the disk again
}

// ReadAt implements io.ReaderAt.
func (s *spool) ReadAt(p []byte, at int64) (int, error) { return s.file.ReadAt(p, at) }

// Write leaves a hole for zeros. A sparse file costs its owner nothing, so its copy must not take the disk from others.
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
		// The reservation is for the whole size, so the file never takes more space than it leaves free.
		size := s.used + disk.NextPiece(s.used)
		if s.reservation.Resize(s.ctx, disk.Amount{Bytes: size}) != nil {
			return 0, errDiskNeeded
		}
		s.reserved = size
	}
	return s.file.WriteAt(p, at)
}
