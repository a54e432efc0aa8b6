package files

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/disk"
	"ecs/internal/task"
)

const (
	// A tar needs no reservation up to smallBytes, because a node that takes tasks has that much free.
	smallBytes = 4 << 20
	// spaceTimeout is how long a sender waits for disk space. It is well below silenceTimeout.
	spaceTimeout = 20 * time.Second
)

// Space says where the files of a task get their disk space. The zero value imposes no limit.
type Space struct {
	Disk  *disk.Manager
	Owner string
	Task  task.ID
	// LastResort sets disk.Request.LastResort. It is true for files that the caller would have to send again if the
	// task went to another node.
	LastResort bool
}

// tarFile is the file in which a tar is stored. It reserves disk space as it grows.
type tarFile struct {
	*os.File
	ctx   context.Context
	space Space

	// size has the bytes and the entries of the tar so far. The unpacked files will need the same amount again.
	size        disk.Amount
	allowed     int64 // the tar may grow to so many bytes without asking the disk again
	reservation *disk.Reservation
}

func newTarFile(ctx context.Context, file *os.File, space Space) *tarFile {
	return &tarFile{File: file, ctx: ctx, space: space, allowed: smallBytes}
}

// Write implements io.Writer. It fails with ErrDiskFull if the disk has no space for the tar and its unpacked files.
func (f *tarFile) Write(p []byte) (int, error) {
	f.size.Bytes += int64(len(p))
	if f.size.Bytes > f.allowed {
		if err := f.reserveNextPiece(int64(len(p))); err != nil {
			return 0, err
		}
	}
	n, err := f.File.Write(p)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		err = ErrDiskFull
	}
	return n, err
}

// reserveNextPiece reserves space for the unpacked files, for the bytes that are about to be written, and for the next
// piece of the tar.
func (f *tarFile) reserveNextPiece(unwritten int64) error {
	piece := disk.NextPiece(f.size.Bytes)
	f.allowed = f.size.Bytes + piece
	need := disk.Amount{Bytes: f.allowed + unwritten + piece, Inodes: f.size.Inodes}

	ctx, cancel := context.WithTimeout(f.ctx, spaceTimeout)
	defer cancel()
	var err error
	if f.reservation != nil {
		err = f.reservation.Resize(ctx, need)
	} else {
		request := disk.Request{Kind: disk.Input, Owner: f.space.Owner, Task: f.space.Task, Need: need}
		request.LastResort = f.space.LastResort
		f.reservation, err = f.space.Disk.Reserve(ctx, request)
	}
	switch {
	case err == nil:
		return nil
	case f.ctx.Err() != nil:
		return context.Cause(f.ctx)
	}
	return ErrDiskFull
}

// Close closes the file and ends its reservation.
func (f *tarFile) Close() error {
	if f.reservation != nil {
		f.reservation.Release()
	}
	return f.File.Close()
}
