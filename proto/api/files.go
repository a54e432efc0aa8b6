package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"time"
)

// MaxSentFiles is the maximum size of the files that can be sent for a task, packed and
// unpacked.
const MaxSentFiles = 4 << 30

// MaxSentEntries is how many files, directories and links the tar for a task may have, and
// MaxOutputEntries how many the tar of its outputs has at most in a cluster without an object store.
const (
	MaxSentEntries   = 1 << 20
	MaxOutputEntries = 1 << 16
)

// TarNameRecord is a PAX record that a file may have in the tar for a task. If the file's path is a
// directory in the container, the file is created in that directory with the record's value as its name.
const TarNameRecord = "ECS.name"

// SendFiles sends the files for which a task waits (TaskRequest.AwaitFiles) as one tar. Their
// names are below the root directory of the container. The program starts once they have
// arrived. write writes the tar. It is called again if the tar has to be sent again, for example
// through another control node.
//
// SendFiles waits as long as the task waits for a node, for its image, or for room on its node's disk.
// If the task's attempt is lost later, the next one needs the files again, unless the task has
// FilesStored. If the task does not wait for files any more, the error is a *Problem with the code CodeStale.
func (c *Client) SendFiles(ctx context.Context, id string, write func(io.Writer) error) error {
	return c.sendTar(ctx, taskPath(id)+"/files", tarType, "task "+id, write)
}

// SendBatchFiles is like SendFiles for a batch whose task has AwaitFiles. The cluster keeps the tar in its
// object store, and the items start once it is there. If the batch has its files already, they stay as
// they are. If it has ended without them, the error is a *Problem with the code CodeStale.
func (c *Client) SendBatchFiles(ctx context.Context, id string, write func(io.Writer) error) error {
	return c.sendTar(ctx, batchPath(id)+"/files", tarType, "batch "+id, write)
}

// SendItemFiles sends the files of count items of a batch with ItemFiles, from the index first on. write writes
// the tar of one item, and may be called again as for SendFiles. The tars of one call may have MaxSentFiles
// bytes together. The items can start when the call has returned.
//
// The calls must follow the order of the items, so first must not exceed Batch.ItemFilesStored. Items that have
// their files already keep them. If the batch has ended, the error is a *Problem with the code CodeStale.
func (c *Client) SendItemFiles(ctx context.Context, id string, first, count int, write func(index int, tar io.Writer) error) error {
	form := multipart.NewWriter(nil)
	path := fmt.Sprintf("%s/item-files?first=%d", batchPath(id), first)
	return c.sendTar(ctx, path, form.FormDataContentType(), "batch "+id, func(w io.Writer) error {
		parts := multipart.NewWriter(w)
		_ = parts.SetBoundary(form.Boundary()) // it is valid
		for index := first; index < first+count; index++ {
			part, err := parts.CreateFormField("tar")
			if err == nil {
				err = write(index, part)
			}
			if err != nil {
				return err
			}
		}
		return parts.Close()
	})
}

const tarType = "application/x-tar"

// proxyBuffers is more than the bytes that a proxy and its sockets take before the control node reads any.
const proxyBuffers = 32 << 20

// sendTar sends files to the task or batch at a path. to names it in errors.
func (c *Client) sendTar(ctx context.Context, path, mediaType, to string, write func(io.Writer) error) error {
	// If at most this many bytes were sent, not_ready means that the task still waits for a node or its image.
	// The timeouts of the task limit that wait. If more were sent, the transfer has broken.
	var whileWaiting int64
	if strings.HasPrefix(path, taskPath("")) {
		whileWaiting = proxyBuffers
	}
	longest, since := int64(-1), time.Now() // the last progress
	for round := 0; ; round++ {
		endpoint := c.endpoints[c.last.Load()%uint32(len(c.endpoints))]
		sent, _, err := c.sendFiles(ctx, endpoint+path, mediaType, write)
		var problem *Problem
		var own *writeError
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case errors.As(err, &own):
			return fmt.Errorf("send files to %s: %w", to, own.error)
		case errors.As(err, &problem) && problem.Status < http.StatusInternalServerError && problem.Status != http.StatusTooManyRequests:
			return err
		case problem != nil && (problem.Code == CodeNotReady && sent <= whileWaiting || problem.Code == CodeBusy), sent > longest:
			longest, since, round = max(longest, sent), time.Now(), 0
		case time.Since(since) > c.timeout:
			return err
		}
		c.Elsewhere()
		pause := backoff(round)
		if problem != nil {
			pause = max(pause, problem.RetryAfter)
		}
		if ended := sleep(ctx, pause); ended != nil {
			return errors.Join(ended, err)
		}
	}
}

// writeError is an error of the function that writes a tar.
type writeError struct{ error }

func (e *writeError) Unwrap() error { return e.error }

// sendFiles makes one request and returns how many bytes of the tar it has sent.
func (c *Client) sendFiles(ctx context.Context, url, mediaType string, write func(io.Writer) error) (sent int64,
	header http.Header, err error) {
	out, in := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(&counter{in, &sent})
		if err != nil {
			// net/http compares the error with ==, which panics for some types, such as one of archive/tar.
			err = &writeError{err}
		}
		_ = in.CloseWithError(err) // always nil
		written <- err
	}()
	header, err = c.put(ctx, url, mediaType, out)
	_ = out.Close() // always nil; ends write if the service has not read everything
	if failed := <-written; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
		err = failed
	}
	return sent, header, err
}

func (c *Client) put(ctx context.Context, url, mediaType string, body io.Reader) (http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, body)
	if err != nil {
		return nil, err
	}
	c.mark(ctx, req)
	req.Header.Set("Content-Type", mediaType)
	req.Header.Set("Expect", "100-continue") // the service waits until the task is ready
	resp, err := c.upgrades.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusBadRequest {
		return nil, ReadProblem(resp)
	}
	return resp.Header, resp.Body.Close()
}

// counter counts what is written.
type counter struct {
	to io.Writer
	n  *int64
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.to.Write(p)
	*c.n += int64(n)
	return n, err
}
