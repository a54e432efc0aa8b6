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
	// A tar needs no reservation up to smallBytes and smallEntries, because a node that takes tasks has that much free.
	smallBytes   = 4 << 20
	smallEntries = 256
	// spaceTimeout is how long a sender waits for disk space. It is well below silenceTimeout.
	spaceTimeout = 20 * time.Second
)

// Space says where the files of a task get their disk space. The zero value imposes no limit.
type Space struct {
	Disk  *disk.Manager
	Owner string
	Task  task.ID
}

// tarFile is the file in which a tar is stored. It reserves disk space as it grows.
type tarFile struct {
	*os.File
	ctx   context.Context
	space Space

	// size has the bytes and the entries of the tar so far. The unpacked files will need the same amount again.
	size        disk.Amount
	allowed     disk.Amount // size may grow up to this amount without asking the disk again
	reservation *disk.Reservation
}

func newTarFile(ctx context.Context, file *os.File, space Space) *tarFile {
	return &tarFile{File: file, ctx: ctx, space: space, allowed: disk.Amount{Bytes: smallBytes, Inodes: smallEntries}}
}

// Write implements io.Writer. It fails with ErrDiskFull if the disk has no space for the tar and its unpacked files.
func (f *tarFile) Write(p []byte) (int, error) {
	f.size.Bytes += int64(len(p))
	if f.size.Bytes > f.allowed.Bytes || f.size.Inodes > f.allowed.Inodes {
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
	f.allowed = disk.Amount{Bytes: f.size.Bytes + piece, Inodes: f.size.Inodes + smallEntries}
	need := disk.Amount{Bytes: f.allowed.Bytes + unwritten + piece, Inodes: f.allowed.Inodes}

	ctx, cancel := context.WithTimeout(f.ctx, spaceTimeout)
	defer cancel()
	var err error
	if f.reservation != nil {
		err = f.reservation.Resize(ctx, need)
	} else {
		// The caller is already sending the files, so the task is not passed on to another node lightly.
		request := disk.Request{Kind: disk.Input, Owner: f.space.Owner, Task: f.space.Task, Need: need, LastResort: true}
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
