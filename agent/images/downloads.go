package images

import (
	"context"
	"errors"
	"strings"

	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore/unpack"
)

// maxOverflows is how many times a download may run out of disk space before it is given up.
const maxOverflows = 4

// errMustWait cancels a download whose image turns out to need more disk space than can be reserved now. The download
// starts again once the space is available.
var errMustWait = errors.New("the download has to wait for disk space")

// transfer is a function that downloads an image. It calls expect whenever it learns that the image needs more disk
// space. total is the number of bytes that the image needs, and written is how many of them are already on the disk.
type transfer func(ctx context.Context, expect func(total, written int64)) error

// fixed returns a function that always returns bytes. It is passed to downloads.run for a download that keeps nothing
// after a failure, and so needs the same space on every try.
func fixed(bytes int64) func() int64 { return func() int64 { return bytes } }

// downloads reserves disk space for image downloads and runs them. Its methods are safe for concurrent use.
type downloads struct {
	disk *disk.Manager
}

// run reserves disk space and then calls do to download an image. lacking returns how many bytes the image still needs.
// That number can be too low, because a registry does not report unpacked sizes. If the disk fills up, run therefore
// reserves more space and calls do again. If the disk has too little space, the error is disk.ErrNoSpace.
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
		case lacking() < bytes:
			// Some layers were completed and stay on the disk, so the next try needs less space.
			bytes = lacking()
			request.Need = disk.Amount{Bytes: bytes}
		case !request.Overflowed || overflow.Shared:
			// Try again with the same size, because unused images or other downloads may have filled the disk.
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

// try reserves disk space and calls do once. It returns the most space that it could have reserved. If do reports that
// the image is larger than expected, try raises request.Need.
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

// isDiskFull reports whether a download has failed on a full disk before the disk manager noticed the lack of space.
// The engine reports a full disk only in the text of its error. Errors about the image itself are ignored, because
// their text may come from a registry or from a layer.
func isDiskFull(err error) bool {
	aboutImage := errors.As(err, new(*runtime.Failure)) || errors.Is(err, unpack.ErrInvalid)
	return !aboutImage && strings.Contains(err.Error(), "no space left on device")
}
