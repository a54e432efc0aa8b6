package files

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/disk"
	"ecs/internal/task"
)

const (
	// unreservedBytes is the size up to which a tar is stored without reserving disk space. A node that takes tasks
	// always has that much space free.
	unreservedBytes = 4 << 20
	// spaceTimeout is how long an upload waits for disk space. It must be well below silenceTimeout. The upload reads
	// no data while it waits, and an attempt gives up on its input files after silenceTimeout without data.
	spaceTimeout = 20 * time.Second
)

// Space tells Receive which disk manager to ask for space, and for which task. The zero value imposes no limit.
type Space struct {
	Disk  *disk.Manager
	Owner string
	Task  task.ID
	// LastResort allows the disk manager to end other owners' tasks to free the space (see disk.Request.LastResort).
	// Set it if moving the task to another node would force the client to upload the files again.
	LastResort bool
}

// tarFile is the file in which a tar is stored. It reserves disk space as it grows.
type tarFile struct {
	*os.File
	ctx   context.Context
	space Space

	// size counts the bytes and the entries of the tar so far. Unpacking the tar will need as much space again.
	size disk.Amount
	// reservedUpTo is the size in bytes that the tar may reach before more disk space has to be reserved.
	reservedUpTo int64
	reservation  *disk.Reservation
}

func newTarFile(ctx context.Context, file *os.File, space Space) *tarFile {
	return &tarFile{File: file, ctx: ctx, space: space, reservedUpTo: unreservedBytes}
}

// Write implements io.Writer. It fails with ErrDiskFull if the disk has no space for the tar and its unpacked files.
func (f *tarFile) Write(p []byte) (int, error) {
	f.size.Bytes += int64(len(p))
	if f.size.Bytes > f.reservedUpTo {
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

// reserveNextPiece reserves disk space so that the tar can grow by another piece, whose size disk.NextPiece chooses.
// writeSize is the number of bytes that the current Write is about to write.
//
// The reservation is the sum of two amounts:
//
//   - The part of the tar that is not on the disk yet: writeSize + piece.
//   - The files that will be unpacked later. They need as much space as the whole tar, including the new piece.
func (f *tarFile) reserveNextPiece(writeSize int64) error {
	piece := disk.NextPiece(f.size.Bytes)
	f.reservedUpTo = f.size.Bytes + piece
	need := disk.Amount{Bytes: f.reservedUpTo + writeSize + piece, Inodes: f.size.Inodes}

	ctx, cancel := context.WithTimeout(f.ctx, spaceTimeout)
	defer cancel()
	var err error
	if f.reservation != nil {
		err = f.reservation.Resize(ctx, need)
	} else {
		request := disk.Request{Kind: disk.Input, Owner: f.space.Owner, Task: f.space.Task, Need: need}
		request.Dir = filepath.Dir(f.Name())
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
