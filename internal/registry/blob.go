package registry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"ecs/internal/outage"
)

const (
	// A layer's download is given up if it has been retried for layerPatience without receiving another worthResuming
	// bytes. That time is long, because giving up loses the part that has arrived.
	layerPatience, worthResuming = 2 * time.Minute, 64 << 10
	// firstStall is how long a connection may be silent in the middle of a blob before it is replaced. The time doubles
	// with each stall, because the server may just be slow.
	firstStall = 15 * time.Second
	// smallBlob is the size in bytes up to which a response is checked before any of it is written. An error page with
	// status 200 is smaller than that.
	smallBlob = 256 << 10
	// maxBlob limits the size of a layer in bytes, whatever its manifest says.
	maxBlob = 64 << 30
)

// CopyLayer writes a layer. A download that breaks continues where it was, also from another server. The caller must
// verify the content. An error of the writer is returned as it is.
func (r *Repository) CopyLayer(ctx context.Context, to io.Writer, layer Descriptor) error {
	return r.copyBlob(ctx, to, layer, false)
}

// copyBlob writes a layer, or the configuration of an image if isConfig is set.
func (r *Repository) copyBlob(ctx context.Context, to io.Writer, d Descriptor, isConfig bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	b := &blobCopy{target: &r.target, wanted: d, to: to, abort: cancel, limit: maxBlob, stallAfter: firstStall}
	if isConfig {
		b.limit = maxDocument
	}
	return r.run(ctx, operation{try: b.try, patience: layerPatience, blob: b})
}

// blobCopy is the state of one blob's download, which lasts across tries.
type blobCopy struct {
	target *Target
	wanted Descriptor
	to     io.Writer
	// abort ends the download without a retry.
	abort context.CancelCauseFunc
	limit int64

	// written is the number of bytes that the writer has got.
	written atomic.Int64
	// endedAt is the value of written when a response last seemed to end too early.
	endedAt    int64
	stallAfter time.Duration
	// noRange means that a server has mishandled the header Range.
	noRange bool
	// verified means that the whole blob has arrived and has matched its digest.
	verified bool
}

// try implements operation.try. It requests the rest of the blob.
func (b *blobCopy) try(ctx context.Context, s *server, watched *outage.Request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resp, start, err := b.request(ctx, s)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	stall := time.AfterFunc(b.stallAfter, cancel)
	defer stall.Stop()
	body := timedReader{from: resp.Body, timer: stall, limit: b.stallAfter}
	err = b.copyBody(body, start, watched)
	if err != nil && ctx.Err() != nil {
		b.stallAfter *= 2
		return errNoResponse
	}
	// A response without a Content-Length, or with only a range, may end cleanly before the blob does.
	mayBeCut := resp.ContentLength < 0 || resp.StatusCode == http.StatusPartialContent
	written := b.written.Load()
	// A response that ends too early is retried. But if two responses end at the same offset, the blob is complete and
	// the size in the manifest is wrong.
	if err == nil && mayBeCut && !b.verified && written < b.wanted.Size && written != b.endedAt {
		b.endedAt = written
		return io.ErrUnexpectedEOF
	}
	if err != nil && !sameServer(resp.Request.URL, s.Host) && !errors.As(err, new(*Error)) {
		return errRedirected
	}
	return err
}

// request asks a server for the rest of the blob. start is the offset in the blob at which the response begins.
func (b *blobCopy) request(ctx context.Context, s *server) (_ *http.Response, start int64, _ error) {
	q := request{
		method: http.MethodGet,
		path:   "/" + b.target.Path + "/blobs/" + b.wanted.Digest,
		header: http.Header{"Accept-Encoding": {"identity"}},
		isBlob: true,
	}
	offset := b.written.Load()
	ranged := offset > 0 && !b.noRange
	if ranged {
		q.header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	resp, err := s.send(ctx, q)
	if hasStatus(err, http.StatusNotFound) && len(b.wanted.URLs) > 0 {
		resp, err = b.requestForeign(ctx, s, q.header)
	}
	failed, responded := errors.AsType[*statusError](err)
	rejectsRange := hasStatus(err, http.StatusRequestedRangeNotSatisfiable, http.StatusBadRequest,
		http.StatusNotImplemented)
	switch {
	case ranged && rejectsRange:
		b.noRange = true
		return b.request(ctx, s)
	case responded && failed.status == http.StatusNotFound && !failed.redirected:
		return nil, 0, b.target.Damaged("lacks a layer or the configuration", err)
	case err != nil:
		return nil, 0, err
	case resp.StatusCode != http.StatusPartialContent || !ranged:
		return resp, 0, nil
	}
	start = offset
	// If the header is missing or unreadable, start keeps its value.
	_, _ = fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-", &start)
	if start < 0 || start > offset {
		resp.Body.Close()
		b.noRange = true
		return b.request(ctx, s)
	}
	return resp, start, nil
}

// requestForeign requests a layer from the first of its Descriptor.URLs that serves it. The request has no credentials.
// The error does not say how the servers have failed, because a manifest can name any address.
func (b *blobCopy) requestForeign(ctx context.Context, s *server, header http.Header) (*http.Response, error) {
	for _, address := range b.wanted.URLs[:min(len(b.wanted.URLs), maxRedirects)] {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			continue
		}
		req.Header = header.Clone()
		resp, err := s.follow(req, verifiedTLS, true)
		if err != nil {
			continue
		}
		if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent {
			return resp, nil
		}
		discard(resp)
	}
	return nil, errRedirected
}

// copyBody writes the new bytes of a response that begins at the offset start of the blob.
func (b *blobCopy) copyBody(body io.Reader, start int64, watched *outage.Request) error {
	if b.written.Load() == 0 {
		head, err := b.readHead(body, watched)
		if err != nil {
			return err
		}
		if err := b.write(head, watched); err != nil {
			return err
		}
		start = int64(len(head))
	}
	buffer := make([]byte, 64<<10)
	for skip := b.written.Load() - start; ; {
		n, err := body.Read(buffer)
		skipped := min(skip, int64(n))
		skip -= skipped
		if unwritten := b.write(buffer[skipped:n], watched); unwritten != nil {
			return unwritten
		}
		switch {
		case err == io.EOF && skip > 0:
			return errWrongContent
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// readHead reads the beginning of a blob. If the response ends within smallBlob bytes, readHead verifies it, so that
// an error page is retried instead of being taken for a broken image.
func (b *blobCopy) readHead(body io.Reader, watched *outage.Request) ([]byte, error) {
	head, err := io.ReadAll(io.LimitReader(body, smallBlob+1))
	switch {
	case err != nil && hasLayerMagic(head):
		// Keep what has arrived, because the next connection may break just as early.
		return nil, cmp.Or(b.write(head, watched), err)
	case err != nil:
		return nil, err
	case len(head) > smallBlob:
		return head, nil
	case hasDigest(head, b.wanted.Digest):
		b.verified = true
		return head, nil
	case int64(len(head)) == b.wanted.Size:
		return nil, b.target.Damaged("sends a corrupt layer or configuration", nil)
	}
	return nil, errWrongContent
}

// hasLayerMagic reports whether data begins like a gzip or zstd stream, which no error page does.
func hasLayerMagic(data []byte) bool {
	return bytes.HasPrefix(data, []byte{0x1f, 0x8b}) || bytes.HasPrefix(data, []byte{0x28, 0xb5, 0x2f, 0xfd})
}

func (b *blobCopy) write(data []byte, watched *outage.Request) error {
	if len(data) == 0 {
		return nil
	}
	watched.Received()
	defer watched.Await()
	var err error
	if b.written.Add(int64(len(data))) > b.limit {
		err = b.target.Invalid(fmt.Sprintf("a part of it has more than %d MiB", b.limit>>20), nil)
	} else {
		_, err = b.to.Write(data)
	}
	if err != nil {
		b.abort(err)
	}
	return err
}

// timedReader lets a timer run only while it waits for data, so that a slow disk does not count as a silent server.
type timedReader struct {
	from  io.Reader
	timer *time.Timer
	limit time.Duration
}

func (r timedReader) Read(p []byte) (int, error) {
	r.timer.Reset(r.limit)
	defer r.timer.Stop()
	return r.from.Read(p)
}
