package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ErrDamaged is in the error of Download if the bytes do not have the SHA-256 of the task's record.
var ErrDamaged = errors.New("the received data is damaged")

// StorePatience is how long Download waits at least for a result in an object store without getting a byte.
const StorePatience = 5 * time.Minute

// DownloadOptions are the options of Download.
type DownloadOptions struct {
	// Offset is how many bytes are left out. The hash can be checked only if the task's record has them.
	Offset int64
	// Patience is how long the download may get no byte before it fails. If it is 0, it is that of the
	// client (WithPatience), and at least StorePatience for a result that is in an object store.
	Patience time.Duration
	// Partial accepts the kept part of a truncated stream or archive.
	Partial bool
}

// Download writes a finished task's Stdout or Stderr, or its OutputsTar, to w. It
// needs about 1 MiB of memory for any size, and has no time limit while it makes progress. If the
// answer breaks off or stands still, it continues at the same byte through any endpoint.
//
// It checks the SHA-256 before it writes the last bytes, so w has all bytes only if they are right.
// The error has CodeOutputLost if the result is gone, and is that of w if a write has failed. If the
// result is truncated, Download writes the kept part, and the error has CodeOutputTruncated. The same
// holds for the files of a sandbox whose Rollback no call has reported.
//
// The tar comes from an untrusted program: extract it with care, as cmd/ecsctl does.
func (c *Client) Download(ctx context.Context, w io.Writer, t *Task, stream string, o DownloadOptions) error {
	d := &download{client: c, to: w}
	head, err := d.describe(t, stream)
	if err != nil {
		return err
	}
	if o.Offset < 0 {
		return errors.New("the offset of a download must not be negative")
	}
	d.patience = cmp.Or(o.Patience, c.timeout)
	if o.Patience == 0 && t.InStore() {
		d.patience = max(d.patience, StorePatience)
	}
	d.at = max(o.Offset, int64(len(head)))
	d.checks = o.Offset <= int64(len(head)) && (d.sha256 != "" || stream == OutputsTar)
	d.sum = newHasher(head, d.checks)
	defer d.sum.wait()
	if err := d.deliver(head[min(o.Offset, int64(len(head))):]); err != nil {
		return err
	}
	if err := d.run(ctx); err != nil {
		return err
	}
	switch {
	case o.Partial:
	case d.truncated:
		return errTruncated(fmt.Sprintf("task %s has kept only %d bytes of its %s; raise its max_output or max_outputs", t.ID, d.size, stream))
	case stream == OutputsTar && t.Rollback != nil && !t.Rollback.Reported:
		return errTruncated(fmt.Sprintf("sandbox %s has lost its processes before it ended, so its files may be incomplete", t.ID))
	}
	return nil
}

// InStore reports whether an object store has the output or the files of a finished task. Their size
// shows that too, also for an item of a batch.
func (t *Task) InStore() bool {
	large := func(s *Stream) bool { return s != nil && s.Kept > MaxInline }
	return t.Stored != nil && *t.Stored || large(t.Stdout) || large(t.Stderr) || t.Outputs != nil && t.Outputs.Bytes > MaxOutputs
}

// download is one call of Download.
type download struct {
	client    *Client
	call      call
	size      int64
	sha256    string
	patience  time.Duration
	truncated bool

	to     io.Writer
	at     int64 // the offset of the next byte
	sum    *hasher
	checks bool // sum covers all bytes before at
}

// describe finds a stream in the task's record, and returns the beginning that the record has.
func (d *download) describe(t *Task, stream string) (head []byte, err error) {
	kept := map[string]*Stream{Stdout: t.Stdout, Stderr: t.Stderr}[stream]
	switch {
	case stream != Stdout && stream != Stderr && stream != OutputsTar:
		return nil, fmt.Errorf("a task has no stream %q: name %s, %s or %s", stream, Stdout, Stderr, OutputsTar)
	case !t.Finished():
		return nil, &Problem{Status: http.StatusConflict, Code: CodeNotFinished, Title: "The task has not finished", Task: t.ID}
	case stream != OutputsTar && kept == nil: // the program never ran
		return nil, nil
	case stream != OutputsTar:
		d.call = call{method: http.MethodGet, path: taskPath(t.ID) + "/output", query: url.Values{"stream": {stream}}}
		if kept.Attempt > 0 {
			d.call.query.Set("attempt", strconv.Itoa(kept.Attempt))
		}
		d.size, d.sha256, d.truncated = kept.Kept, kept.SHA256, kept.Truncated
		return kept.Content()
	case t.Outputs == nil:
		return nil, &Problem{Status: http.StatusNotFound, Code: CodeNoOutputs, Title: "The task has no outputs", Task: t.ID,
			Detail: "it requested none, or its program did not run to its end"}
	case t.Outputs.Lost != "":
		return nil, &Problem{Status: http.StatusGone, Code: CodeOutputLost, Title: "The files are gone", Task: t.ID, Detail: t.Outputs.Lost}
	}
	d.call = call{method: http.MethodGet, path: taskPath(t.ID) + "/outputs"}
	d.size, d.sha256, d.truncated = t.Outputs.Bytes, t.Outputs.SHA256, t.Outputs.Truncated
	return nil, nil
}

// run makes requests until all bytes have arrived.
func (d *download) run(ctx context.Context) error {
	giveUp := time.Now().Add(d.patience)
	for fruitless := 0; d.at < d.size; {
		before := d.at
		resp, err := d.open(ctx, time.Until(giveUp))
		if refused, ok := errors.AsType[*Problem](err); ok && !refused.temporary() {
			return err
		} else if err != nil {
			return d.failure(ctx, err) // open has repeated the request already
		}
		broken, err := d.receive(resp)
		if err != nil || broken == nil {
			return err
		}
		d.client.Elsewhere()
		if d.at > before {
			giveUp, fruitless = time.Now().Add(d.patience), 0
			continue
		}
		pause := backoff(fruitless)
		if fruitless++; pause > time.Until(giveUp) || sleep(ctx, pause) != nil {
			return d.failure(ctx, broken)
		}
	}
	return nil
}

func (d *download) failure(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		return errors.Join(ctx.Err(), cause)
	}
	return fmt.Errorf("the download stopped after %d of %d bytes and could not continue within %s; try again later: %w", d.at, d.size, max(0, d.patience), cause)
}

// open asks for the missing bytes. Even the first request has a range, which tells the control node
// that it need not compute the hash too.
func (d *download) open(ctx context.Context, patience time.Duration) (*http.Response, error) {
	q := d.call
	q.header = http.Header{"Range": {"bytes=" + strconv.FormatInt(d.at, 10) + "-"}}
	if d.sha256 != "" {
		q.header.Set("If-Range", `"`+d.sha256+`"`)
	}
	q.timeout = cmp.Or(patience, noTimeout)
	return d.client.do(ctx, q)
}

// receive passes on the bytes of one answer, and closes it. broken is why another request is needed.
func (d *download) receive(resp *http.Response) (broken, err error) {
	defer resp.Body.Close()
	if sum := resp.Header.Get(HeaderSHA256); sum != "" && d.sha256 != "" && sum != d.sha256 {
		return nil, fmt.Errorf("%w: the service offers bytes with the SHA-256 %s, want %s", ErrDamaged, sum, d.sha256)
	}
	body := impatient{resp.Body.(*stream)}
	if resp.StatusCode != http.StatusPartialContent { // a proxy may ignore the range
		if _, err := io.CopyN(io.Discard, body, d.at); err != nil {
			return err, nil
		}
	} else if got := resp.Header.Get("Content-Range"); got != "" && !strings.HasPrefix(got, "bytes "+strconv.FormatInt(d.at, 10)+"-") {
		return fmt.Errorf("the response has the range %q, want the one from byte %d", got, d.at), nil
	}
	for d.at < d.size {
		if broken != nil {
			return fmt.Errorf("the response was interrupted: %w", broken), nil
		}
		block := d.sum.block()
		var n int
		n, broken = body.Read(block[:min(int64(len(block)), d.size-d.at)])
		d.at += int64(n)
		d.sum.add(block[:n])
		if err := d.deliver(block[:n]); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// deliver writes the bytes before d.at, and the last ones only if the hash is right.
func (d *download) deliver(p []byte) error {
	if d.checks && d.at >= d.size {
		d.checks = false
		if sum := d.sum.wait(); sum != d.sha256 {
			return fmt.Errorf("%w: its SHA-256 is %s, want %s", ErrDamaged, sum, d.sha256)
		}
	}
	if len(p) == 0 {
		return nil
	}
	_, err := d.to.Write(p)
	return err
}

// impatient ends an answer that stands still, as that of a node whose store hangs may.
type impatient struct{ body *stream }

// Read implements io.Reader.
func (r impatient) Read(p []byte) (int, error) {
	limit := time.AfterFunc(answerWithin, func() { r.body.cancel(errors.New("the service has stopped sending")) })
	defer limit.Stop()
	return r.body.Read(p)
}

// hasher computes a SHA-256 while the next blocks are received and written, because it is the slowest
// of the three on many processors. It owns the blocks.
type hasher struct {
	sum        hash.Hash
	free, full chan []byte
	// wait ends the hasher, and returns the hash in hex.
	wait func() string
}

// newHasher returns a hasher that has got head. Unless it is on, it only hands out blocks.
func newHasher(head []byte, on bool) *hasher {
	const blocks = 4
	h := &hasher{sum: sha256.New(), free: make(chan []byte, blocks), full: make(chan []byte, blocks)}
	for range blocks {
		h.free <- nil
	}
	var hashing sync.WaitGroup
	hashing.Go(func() {
		h.sum.Write(head)
		for block := range h.full {
			if on {
				h.sum.Write(block)
			}
			h.free <- block
		}
	})
	h.wait = sync.OnceValue(func() string {
		close(h.full)
		hashing.Wait()
		return hex.EncodeToString(h.sum.Sum(nil))
	})
	return h
}

// block returns a block to fill and to give to add. The caller may read it until it asks for the next one.
func (h *hasher) block() []byte {
	if block := <-h.free; block != nil {
		return block[:cap(block)]
	}
	return make([]byte, 256<<10)
}

func (h *hasher) add(block []byte) { h.full <- block }
