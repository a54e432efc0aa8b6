package images

import (
	"context"
	"errors"
	"strings"

	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore/unpack"
)

// maxOverflows is how often a download is tried that turns out to be larger than the free space.
const maxOverflows = 4

// errMustWait cancels a download that has learned its size, and has to wait for that much space.
var errMustWait = errors.New("the download has to wait for disk space")

// transfer brings an image to the node. It calls expect whenever it learns that the image is larger than it knew, with
// the total bytes that the image needs and with the part of them that is already written.
type transfer func(ctx context.Context, expect func(total, written int64)) error

// fixed is the argument lacking of downloads.run for a download that keeps nothing when it fails.
func fixed(bytes int64) func() int64 { return func() int64 { return bytes } }

// downloads runs pulls and loads under reservations of disk space. Its methods are safe for concurrent use.
type downloads struct {
	disk *disk.Manager
}

// run calls do once the disk has space for the bytes that the image still lacks. A registry does not say how large an
// image is when it is unpacked. If the image overflows the disk, run therefore asks for more and calls do again.
// If there is no space, the error is disk.ErrNoSpace.
func (d *downloads) run(ctx context.Context, q Request, lacking func() int64, do transfer) error {
	bytes := lacking()
	request := disk.Request{Kind: disk.Download, Owner: q.Owner, Task: q.Task, LastResort: q.returned}
	request.Need.Bytes = bytes
	for overflows := 0; overflows < maxOverflows; {
		available, err := d.try(ctx, &request, do)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if errors.Is(err, errMustWait) {
			continue
		}
		overflow, ok := errors.AsType[*disk.Overflow](err)
		if !ok {
			return err
		}
		switch {
		case lacking() < bytes: // The complete layers stay, so the next try needs less.
			bytes = lacking()
			request.Need = disk.Amount{Bytes: bytes}
		case !request.Overflowed || overflow.Shared: // Unused images or other downloads may have taken its space.
		case overflow.Resource == disk.Inodes:
			request.Need.Inodes = available.Inodes*3/2 + 1
		default:
			request.Need.Bytes = available.Bytes*3/2 + 1
		}
		request.Overflowed = true
		overflows++
	}
	return disk.ErrNoSpace
}

// try calls do under one reservation, and returns how much space was available to it. It raises the need of the request
// if do learns that the image is larger.
func (d *downloads) try(ctx context.Context, request *disk.Request, do transfer) (available disk.Amount, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	request.Revoke = cancel
	reservation, err := d.disk.Reserve(ctx, *request)
	if err != nil {
		return disk.Amount{}, err
	}
	err = do(ctx, func(total, written int64) {
		if total <= request.Need.Bytes {
			return
		}
		request.Need.Bytes = total
		if reservation.Resize(ctx, disk.Amount{Bytes: total - written}) != nil {
			cancel(errMustWait)
		}
	})
	if err == nil {
		reservation.Release()
		return reservation.Available, nil
	}
	reservation.Abort()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if isDiskFull(err) {
		err = &disk.Overflow{}
	}
	return reservation.Available, err
}

// isDiskFull reports whether a download has filled the disk between two samples. The engine reports that only as text.
// The same text in an error about the image itself comes from a registry or a layer, and proves nothing.
func isDiskFull(err error) bool {
	aboutImage := errors.As(err, new(*runtime.Failure)) || errors.Is(err, unpack.ErrInvalid)
	return !aboutImage && strings.Contains(err.Error(), "no space left on device")
}
