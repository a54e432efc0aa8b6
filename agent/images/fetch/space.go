package fetch

import (
	"context"
	"errors"
	"strings"

	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/registry"
)

// maxOverflows is how many times a download may run out of disk space before it is given up.
const maxOverflows = 4

// errMustWait cancels a download whose image turns out to need more disk space than can be reserved now. The download
// starts again once the space is available.
var errMustWait = errors.New("the download has to wait for disk space")

// downloadFunc downloads an image. It calls needSpace whenever it learns that the image needs more disk space. total is
// the number of bytes that the image needs, and written is how many of them are already on the disk.
type downloadFunc func(ctx context.Context, needSpace func(total, written int64)) error

// fixed returns a function that always gives the same estimate of the disk space that a download needs. Pass it to
// space.run if a failed download keeps none of its layers, because a retry then needs as much space as the first try.
func fixed(bytes int64) func() int64 { return func() int64 { return bytes } }

// A space runs image downloads, and reserves disk space for each download before starting it. Its methods are safe for
// concurrent use.
type space struct {
	disk *disk.Manager
}

// run reserves disk space for an image, and then calls do to download the image. estimate returns how many more bytes
// the image needs. The estimate can be too low, because a registry does not report unpacked sizes. So if the disk fills
// up, run adjusts the reservation and downloads again. It returns disk.ErrNoSpace if the image does not fit.
func (d space) run(ctx context.Context, q Order, estimate func() int64, do downloadFunc) error {
	bytes := estimate()
	request := disk.Request{Kind: disk.Download, Owner: q.Owner, Task: q.Task, LastResort: q.LastResort}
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
		case estimate() < bytes:
			// Some layers were completed and stay on the disk, so the next try needs less space.
			bytes = estimate()
			request.Need = disk.Amount{Bytes: bytes}
		case !request.Overflowed || overflow.Shared:
			// Retry with the same reservation, because it may have been large enough. Other downloads may have taken
			// the space. Or, if this was the first overflow, it may be enough that the disk manager removes all unused
			// images before the retry.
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

// try reserves disk space, and then calls do() once to download the image. If the image turns out to need more bytes
// than request.Need, try raises both request.Need and the reservation. The result available is the most disk space that
// try could have reserved.
func (d space) try(ctx context.Context, request *disk.Request, do downloadFunc) (available disk.Amount, err error) {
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

// isDiskFull reports whether a download's error means that the disk is full. A download gets such an error if the disk
// fills up before the disk manager notices.
//
// isDiskFull searches the error's text, because the container engine reports a full disk in no other way. It ignores a
// runtime.Failure, a registry.Error and unpack.ErrInvalid, because a registry or a layer could put any words into their
// text.
func isDiskFull(err error) bool {
	aboutImage := errors.As(err, new(*runtime.Failure)) || errors.As(err, new(*registry.Error)) ||
		errors.Is(err, unpack.ErrInvalid)
	return !aboutImage && strings.Contains(err.Error(), "no space left on device")
}
