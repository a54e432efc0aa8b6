package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"
)

// storeWithin is how long it may take to send the largest batch, and for the cluster to store it.
const storeWithin = 10 * time.Minute

// SubmitBatch submits a batch, and returns when the cluster has stored all of it. The batch then
// goes on without the caller. key is the idempotency key; if it is empty, the client generates one.
func (c *Client) SubmitBatch(ctx context.Context, r BatchRequest, items []BatchItem, key string) (*Batch, error) {
	if len(items) > MaxBatchItems {
		return nil, fmt.Errorf("a batch may have at most %d items, not %d: split it", MaxBatchItems, len(items))
	}
	return c.SubmitBatchSeq(ctx, r, slices.Values(items), key)
}

// SubmitBatchSeq is like SubmitBatch, but keeps only the items' JSON in memory. It reads items once, before it sends anything.
func (c *Client) SubmitBatchSeq(ctx context.Context, r BatchRequest, items iter.Seq[BatchItem], key string) (*Batch, error) {
	// One buffer that doubles as it grows would take up to four times the size of the body.
	var pieces [][]byte
	if err := encodePieces(r, items, func(piece []byte) error { pieces = append(pieces, bytes.Clone(piece)); return nil }); err != nil {
		return nil, err
	}
	q := submission(key)
	q.body = slices.Concat(pieces...)
	return store[Batch](ctx, c, q)
}

// StreamBatch is like SubmitBatchSeq, but keeps no item in memory. Instead it reads items several times, also
// concurrently, and must get the same items each time.
func (c *Client) StreamBatch(ctx context.Context, r BatchRequest, items iter.Seq[BatchItem], key string) (*Batch, error) {
	return storeStreamed[Batch](ctx, c, submission(key), r, items)
}

// submission returns the call that submits a batch, without its body.
func submission(key string) call {
	return call{path: "/v2/batches", header: http.Header{HeaderIdempotencyKey: {cmp.Or(key, newKey())}, "Content-Type": {BatchType}}}
}

// storeStreamed is like store, but encodes the body again for each try. It returns only when it no longer reads items.
func storeStreamed[T any](ctx context.Context, c *Client, q call, head any, items iter.Seq[BatchItem]) (*T, error) {
	if err := encodePieces(head, items, func(piece []byte) error { q.size += int64(len(piece)); return ctx.Err() }); err != nil {
		return nil, err
	}
	var encoders sync.WaitGroup
	defer encoders.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q.open = func() io.ReadCloser {
		body, w := io.Pipe()
		encoders.Go(func() {
			defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
			w.CloseWithError(encodePieces(head, items, func(piece []byte) error { _, err := w.Write(piece); return err }))
		})
		return body
	}
	return store[T](ctx, c, q)
}

// encodePieces passes a body of the type BatchType to take, in pieces that are valid only during the call. head is its first line.
func encodePieces(head any, items iter.Seq[BatchItem], take func([]byte) error) error {
	const pieceSize = 256 << 10
	unescaped := jsontext.EscapeForHTML(false)
	piece, err := encode(head, unescaped)
	if err != nil {
		return fmt.Errorf("encode batch: %w", err)
	}
	piece = append(piece, '\n')
	index := 0
	for item := range items {
		if len(piece) >= pieceSize {
			if err := take(piece); err != nil {
				return err
			}
			piece = piece[:0]
		}
		line, err := encode(&item, unescaped)
		if err != nil {
			return fmt.Errorf("encode the item with the index %d: %w", index, err)
		}
		piece = append(piece, line...)
		piece = append(piece, '\n')
		index++
	}
	return take(piece)
}

// store makes a call that creates a batch or a schedule. One try may take longer than the client's patience, which
// therefore begins when that try has failed.
func store[T any](ctx context.Context, c *Client, q call) (*T, error) {
	q.method, q.wait, q.timeout = cmp.Or(q.method, http.MethodPost), storeWithin, noTimeout
	b, err := fetchOrNil[T](ctx, c, q)
	if pause, again := worthRepeating(err); !again || pause >= c.timeout || sleep(ctx, pause) != nil {
		return b, err
	}
	q.timeout = 0
	return fetchOrNil[T](ctx, c, q)
}

// Batch returns the current state of a batch. With wait, the service answers when the batch has
// finished, or after that time at the latest. If the connection breaks, Batch may return earlier.
//
// id may also be a name. The result is then the first batch of the newest run of that name, and never an older run, even if
// the newest was deleted. The other methods need the batch's ID, so that a new run cannot begin between two calls.
func (c *Client) Batch(ctx context.Context, id string, wait time.Duration) (b *Batch, err error) {
	request := func(wait, patience time.Duration) (news bool, err error) {
		b, err = fetchOrNil[Batch](ctx, c, call{method: http.MethodGet, path: batchPath(id), query: waiting(wait), wait: wait, timeout: patience})
		return err == nil && b.Finished(), err
	}
	if wait > 0 {
		err = (&longPoll{hold: wait}).ask(ctx, request)
	} else {
		_, err = request(0, 0)
	}
	return b, err
}

// BatchListOptions select batches. Zero: the newest of the caller.
type BatchListOptions struct {
	Limit  int    // at most MaxList; 0: DefaultList
	Cursor string // BatchList.Next of the previous page
	Owner  string // a key, or "*" for all; batches of other keys require RoleOperate
	Name   string // only the runs of this name, and their retries
}

// Batches returns one page of batches, newest first.
func (c *Client) Batches(ctx context.Context, o BatchListOptions) (*BatchList, error) {
	query := ListOptions{Limit: o.Limit, Cursor: o.Cursor, Owner: o.Owner}.query()
	if o.Name != "" {
		query.Set("name", o.Name)
	}
	return fetch[BatchList](ctx, c, call{method: http.MethodGet, path: "/v2/batches", query: query})
}

// CancelBatch cancels all unfinished items of a batch. Running programs get their grace period, so
// the batch may finish later. Cancelling a finished batch changes nothing.
func (c *Client) CancelBatch(ctx context.Context, id string) (*Batch, error) {
	return fetchOrNil[Batch](ctx, c, call{method: http.MethodPost, path: batchPath(id) + "/cancel"})
}

// UpdateBatch changes the pace of a batch, or pauses or resumes it. Running programs continue. If the batch has
// finished, halted or been cancelled, the error is a *Problem with the code CodeStale.
func (c *Client) UpdateBatch(ctx context.Context, id string, change BatchUpdate) (*Batch, error) {
	body, err := encode(change)
	if err != nil {
		return nil, fmt.Errorf("encode the change of a batch: %w", err)
	}
	return fetchOrNil[Batch](ctx, c, call{method: http.MethodPost, path: batchPath(id) + "/update", body: body})
}

// RetryBatch submits the items of a finished batch that did not succeed, or whose result is gone, as a new batch.
// key is as for SubmitBatch. Items that have succeeded in another retry are left out. If the batch or another retry of
// it has not finished, or if no item is left, the error is a *Problem with the code CodeNothingToRetry.
func (c *Client) RetryBatch(ctx context.Context, id, key string) (*Batch, error) {
	header := http.Header{HeaderIdempotencyKey: {cmp.Or(key, newKey())}}
	return store[Batch](ctx, c, call{path: batchPath(id) + "/retry", header: header})
}

// RetryBatchWith is like RetryBatch, but the new batch differs from the earlier one as changes says.
func (c *Client) RetryBatchWith(ctx context.Context, id string, changes BatchRetry, key string) (*Batch, error) {
	body, err := encode(changes)
	if err != nil {
		return nil, fmt.Errorf("encode the changes of a retry: %w", err)
	}
	if string(body) == "{}" { // earlier releases take no body
		return c.RetryBatch(ctx, id, key)
	}
	header := http.Header{HeaderIdempotencyKey: {cmp.Or(key, newKey())}}
	return store[Batch](ctx, c, call{path: batchPath(id) + "/retry", header: header, body: body})
}

// DeleteBatch deletes a finished batch with all its results and files.
func (c *Client) DeleteBatch(ctx context.Context, id string) error {
	_, err := c.do(ctx, call{method: http.MethodDelete, path: batchPath(id), wait: storeWithin})
	return err
}

// ResultOptions select the results of a batch.
type ResultOptions struct {
	After        int           // only those after this position; 0: from the first
	Unsuccessful bool          // only those of items that failed or were cancelled
	Wait         time.Duration // how long the service may wait for the next result
	// MaxInline is how many bytes of each stream a result contains at most. Nil: DefaultInline.
	MaxInline *Size
	// Retries replaces the result of each item that a retry has run again, or a retry of a retry. The item keeps
	// its Position and Index. It gets its newest successful result, or else its newest one. Pages are empty until
	// these retries have finished.
	Retries bool
}

// BatchResults returns one page of results. It may be empty although more follow.
func (c *Client) BatchResults(ctx context.Context, id string, o ResultOptions) (*BatchResults, error) {
	return c.batchResults(ctx, id, o, 0)
}

// batchResults is BatchResults with a value for call.timeout.
func (c *Client) batchResults(ctx context.Context, id string, o ResultOptions, patience time.Duration) (*BatchResults, error) {
	query := url.Values{"after": {strconv.Itoa(o.After)}}
	if o.Unsuccessful {
		query.Set("unsuccessful", "true")
	}
	if o.Retries {
		query.Set("retries", "true")
	}
	if o.Wait > 0 {
		query.Set("wait", Duration(o.Wait).String())
	}
	if o.MaxInline != nil {
		query.Set("max_inline", o.MaxInline.String())
	}
	var page *BatchResults
	// An answer that breaks off leaves a part of its results behind, so each try needs a new page.
	err := c.repeat(ctx, cmp.Or(patience, c.timeout), func(endpoint string) error {
		page = new(BatchResults)
		_, err := c.once(ctx, endpoint, call{method: http.MethodGet, path: batchPath(id) + "/results", query: query, wait: o.Wait, into: page})
		return err
	})
	return page, err
}

// FollowBatch iterates over the results of a batch as its items end, until the batch has finished. An
// error ends the iteration; to continue later, set After to the Position of the last result.
func (c *Client) FollowBatch(ctx context.Context, id string, o ResultOptions) iter.Seq2[*BatchResult, error] {
	return func(yield func(*BatchResult, error) bool) {
		for poll := (longPoll{hold: cmp.Or(o.Wait, waitAtOnce)}); ; {
			var page *BatchResults
			err := poll.ask(ctx, func(wait, patience time.Duration) (news bool, err error) {
				o.Wait = wait
				page, err = c.batchResults(ctx, id, o, patience)
				return err == nil && page.Next > o.After, err
			})
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range page.Results {
				if !yield(&page.Results[i], nil) {
					return
				}
			}
			if o.After = page.Next; page.Next >= page.Counts.Items {
				return
			}
		}
	}
}

func batchPath(id string) string { return "/v2/batches/" + url.PathEscape(id) }
