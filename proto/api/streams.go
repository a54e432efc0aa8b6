package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// OutputOptions select a part of a stream.
type OutputOptions struct {
	// Offset is how many bytes are left out. For an unfinished task it refers to the current attempt.
	Offset int64
	// Follow keeps the stream open until the program has ended. For an unfinished task it
	// can't be used with Offset.
	Follow bool
	// Patience replaces that of the client (WithPatience) for this call, unless it is 0.
	Patience time.Duration
	// Partial accepts the kept part of a truncated stream. OutputReader.Truncated then says whether it is one.
	Partial bool
}

// Output returns the raw bytes of one stream, Stdout or Stderr. The caller closes it. An
// unexpected end, for example of a followed attempt that was lost, is an error of Read,
// never a clean end. If the output is damaged on its node, Output or Read returns CodeOutputLost.
// If it is truncated, one of them returns CodeOutputTruncated.
func (c *Client) Output(ctx context.Context, id, stream string, o OutputOptions) (*OutputReader, error) {
	q := call{method: http.MethodGet, path: taskPath(id) + "/output", query: url.Values{"stream": {stream}}, timeout: o.Patience}
	if o.Follow {
		q.query.Set("follow", "true")
	}
	q.header = make(http.Header)
	if o.Partial {
		q.header.Set(HeaderPartial, "true")
	}
	if o.Offset > 0 {
		q.header.Set("Range", "bytes="+strconv.FormatInt(o.Offset, 10)+"-")
	}
	resp, err := c.do(ctx, q)
	if errors.Is(err, &Problem{Code: CodeRange}) {
		// The offset is the end of the output.
		return &OutputReader{resp: &http.Response{Body: http.NoBody}}, nil
	}
	if err != nil {
		return nil, err
	}
	if o.Offset > 0 && resp.StatusCode != http.StatusPartialContent {
		resp.Body.Close()
		// An unfinished task has no ranges. Range is tried first, because earlier versions of the
		// service refuse the parameter.
		q.header.Del("Range")
		q.query.Set("offset", strconv.FormatInt(o.Offset, 10))
		if resp, err = c.do(ctx, q); err != nil {
			return nil, fmt.Errorf("output of the unfinished task %s from byte %d: %w", id, o.Offset, err)
		}
	}
	return c.outputReader(ctx, q, resp, o.Offset), nil
}

// Outputs returns the tar of the files that a finished task left, starting at an offset.
// The caller closes it. The error is CodeNotFinished before the task has finished,
// CodeNoOutputs if it requested none or never ran, and CodeOutputLost if the files are no
// longer available. It is CodeOutputTruncated if some files did not fit, and Download can then
// fetch the others. The tar comes from an untrusted program: extract it with care, as
// cmd/ecsctl does.
func (c *Client) Outputs(ctx context.Context, id string, offset int64) (*OutputReader, error) {
	q := call{method: http.MethodGet, path: taskPath(id) + "/outputs"}
	if offset > 0 {
		q.header = http.Header{"Range": {"bytes=" + strconv.FormatInt(offset, 10) + "-"}}
	}
	resp, err := c.do(ctx, q)
	if errors.Is(err, &Problem{Code: CodeRange}) {
		return &OutputReader{resp: &http.Response{Body: http.NoBody}}, nil
	}
	if err != nil {
		return nil, err
	}
	return c.outputReader(ctx, q, resp, offset), nil
}

// OutputReader reads one stream.
type OutputReader struct {
	resp   *http.Response
	offset int64
	asked  bool // why the answer broke off
	// request is nil if there is no answer. It is a pointer, so that the type stays comparable.
	request *outputRequest
}

// outputRequest is the request that an OutputReader reads the answer to.
type outputRequest struct {
	ctx    context.Context // ends when the reader is closed
	cancel context.CancelFunc
	client *Client
	call   call
}

// outputReader returns the reader of the answer to q, which begins at an offset.
func (c *Client) outputReader(ctx context.Context, q call, resp *http.Response, offset int64) *OutputReader {
	ctx, cancel := context.WithCancel(ctx)
	return &OutputReader{resp: resp, offset: offset, request: &outputRequest{ctx: ctx, cancel: cancel, client: c, call: q}}
}

// lostAt returns the problem if the output is lost or cut at an offset, and otherwise nil. An answer that
// has begun can only break off, so the reason takes another request.
func (q *outputRequest) lostAt(offset int64) error {
	ctx, cancel := context.WithTimeout(q.ctx, askWithin)
	defer cancel()
	at := strconv.FormatInt(offset, 10)
	again := call{method: http.MethodGet, path: q.call.path, timeout: noTimeout}
	if q.acceptsPartial() {
		again.header = http.Header{HeaderPartial: {"true"}}
	}
	if stream := q.call.query["stream"]; stream != nil {
		again.query = url.Values{"stream": stream, "offset": {at}} // an unfinished task has no ranges
	} else {
		again.header = http.Header{"Range": {"bytes=" + at + "-" + at}}
	}
	resp, err := q.client.do(ctx, again)
	if err == nil {
		resp.Body.Close()
	}
	if errors.Is(err, &Problem{Code: CodeOutputLost}) || errors.Is(err, &Problem{Code: CodeOutputTruncated}) {
		return err
	}
	return nil
}

func (q *outputRequest) acceptsPartial() bool { return q.call.header.Get(HeaderPartial) != "" }

// errTruncated returns the error for output of which only a part is kept.
func errTruncated(detail string) error {
	return &Problem{Status: http.StatusConflict, Code: CodeOutputTruncated, Title: "Only a part of the output is kept", Detail: detail}
}

// Read returns the next bytes. If the answer breaks off because the rest of the output is lost or
// damaged, the error is also a *Problem with CodeOutputLost.
func (r *OutputReader) Read(p []byte) (int, error) {
	n, err := r.resp.Body.Read(p)
	r.offset += int64(n)
	if err == io.EOF && r.Truncated() && !r.request.acceptsPartial() { // a control node of release 1.5.0 does not refuse it
		return n, errTruncated("the rest exceeds the task's max_output or max_outputs")
	}
	if q := r.request; q != nil && !r.asked && err != nil && !errors.Is(err, io.EOF) && q.ctx.Err() == nil {
		r.asked = true
		if lost := q.lostAt(r.offset); lost != nil {
			err = fmt.Errorf("%w: %w", err, lost)
		}
	}
	return n, err
}

// Close closes the stream. It also ends a Read in another goroutine.
func (r *OutputReader) Close() error {
	if r.request != nil {
		r.request.cancel() // first, so that Read does not ask why the answer broke off
	}
	return r.resp.Body.Close()
}

// Truncated reports whether the program wrote more than was kept. For an unfinished task
// it is valid only after Read has returned io.EOF.
func (r *OutputReader) Truncated() bool {
	return r.resp.Header.Get(HeaderTruncated) != "" || r.resp.Trailer.Get(HeaderTruncated) != ""
}

// Events returns the changes of a task's state and its output as it appears, from the
// beginning or after the event `after`, until the task has finished. After a broken
// connection it continues at the same event, through any endpoint. The sequence ends
// after the state event of the finished task, or with an error.
func (c *Client) Events(ctx context.Context, id, after string) iter.Seq2[Event, error] {
	return c.events(ctx, id, after, nil)
}

// Attached is Events for a caller that wants all output of its own task, also what is not kept.
// The program waits while the caller is behind, for up to a minute in which the caller takes
// nothing. If it does not wait any longer, the next OutputEvent has an Offset after the end of
// the previous one.
func (c *Client) Attached(ctx context.Context, id, after string) iter.Seq2[Event, error] {
	return c.events(ctx, id, after, http.Header{HeaderAttached: {"true"}})
}

func (c *Client) events(ctx context.Context, id, after string, header http.Header) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for again := c.Reconnection(id); ; {
			before, began := after, time.Now()
			done, err := c.eventsOnce(ctx, id, &after, header, yield)
			if done {
				return
			}
			if err := again.Await(ctx, began, after != before, err); err != nil {
				yield(Event{}, err)
				return
			}
		}
	}
}

// eventsOnce reads the events of one connection. done is true when the task has finished,
// the reader has stopped or repeating cannot help; in the last case the error has been
// yielded.
func (c *Client) eventsOnce(ctx context.Context, id string, after *string, header http.Header, yield func(Event, error) bool) (done bool, err error) {
	q := call{method: http.MethodGet, path: taskPath(id) + "/events", header: http.Header{"Accept": {"text/event-stream"}}}
	maps.Copy(q.header, header)
	if *after != "" {
		q.header.Set(HeaderLastEventID, *after)
	}
	resp, err := c.do(ctx, q)
	if err != nil {
		yield(Event{}, err) // do has already repeated the call
		return true, nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNoContent {
		return true, nil
	}
	events := newEventReader(resp.Body)
	for {
		e, err := events.next()
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // the state of the finished task comes last
		}
		if err != nil {
			return false, fmt.Errorf("events of %s: %w", id, err)
		}
		*after = e.ID
		if !yield(e, nil) {
			return true, nil
		}
		if e.Type == EventState && e.Task.Finished() {
			return true, nil
		}
	}
}
