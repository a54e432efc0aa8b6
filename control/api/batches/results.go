package batches

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// gatherResults is the minimum time for which a long poll collects results, unless the page fills up or the batch
	// finishes. Without it, a caller that follows a fast batch would poll often enough to hit its key's rate limit.
	gatherResults = 50 * time.Millisecond
	// resultsWithin is the time after which no more results are added to a page. It is also the timeout for fetching the
	// output of one result. Without it, an unresponsive agent would delay the page once for each result.
	resultsWithin = 5 * time.Second
)

// resultsQuery is what a request for results asks for.
type resultsQuery struct {
	after, limit       int
	minIndex, maxIndex int
	unsuccessful       bool
	failed             bool
	retries            bool
	wait               time.Duration
	inline             int64
}

// omits reports whether the request does not want the result of an item that has ended like this.
func (q resultsQuery) omits(e state.End) bool {
	return (q.unsuccessful || q.failed) && e.Succeeded() || q.failed && e.Outcome() == task.Cancelled
}

func resultsQueryOf(r *route.Request) (o resultsQuery, err error) {
	if text := r.Query.Get("after"); text != "" {
		if o.after, err = strconv.Atoi(text); err != nil || o.after < 0 {
			return o, route.BadParameter("after", "must be 0, the position of a result, or next from the previous page")
		}
	}
	if o.minIndex, err = indexOf(r, "min_index", 0); err != nil {
		return o, err
	}
	if o.maxIndex, err = indexOf(r, "max_index", api.MaxBatchItems); err != nil {
		return o, err
	}
	if o.limit, err = r.Limit(api.MaxBatchResults, api.MaxBatchResults); err != nil {
		return o, err
	}
	if o.failed, err = r.Bool("failed"); err != nil {
		return o, err
	}
	if o.unsuccessful, err = r.Bool("unsuccessful"); err != nil {
		return o, err
	}
	if o.retries, err = r.Bool("retries"); err != nil {
		return o, err
	}
	if o.wait, err = r.Wait(); err != nil {
		return o, err
	}
	o.inline, err = r.MaxInline(api.DefaultInline)
	return o, err
}

// indexOf reads a parameter that is the index of an item.
func indexOf(r *route.Request, name string, absent int) (int, error) {
	text := r.Query.Get(name)
	if text == "" {
		return absent, nil
	}
	index, err := strconv.Atoi(text)
	if err != nil || index < 0 {
		return 0, route.BadParameter(name, "must be the index of an item, which counts from 0")
	}
	return index, nil
}

// results serves GET /v2/batches/{id}/results.
func (h *Resource) results(w http.ResponseWriter, r *route.Request) error {
	q, err := resultsQueryOf(r)
	if err != nil {
		return err
	}
	b, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	if q.after > len(b.Ends) {
		return route.BadParameter("after", fmt.Sprintf("is beyond the last result, which has the position %d", len(b.Ends)))
	}
	r.RemoveDeadline()
	if q.wait > 0 {
		atLeast := func(n int) func(*state.Batch) bool {
			return func(b *state.Batch) bool { return b.Finished() || len(b.Ends) >= q.after+n }
		}
		gather := min(q.wait, gatherResults)
		if b, err = h.await(r.Context(), b.ID(), gather, atLeast(q.limit)); err == nil {
			b, err = h.await(r.Context(), b.ID(), q.wait-gather, atLeast(1))
		}
		if err != nil {
			return err
		}
	}
	p := &resultsPage{from: h, reader: r.Caller.Owner, batch: b, records: h.Batches.Records(), query: q}
	defer p.release()
	if q.retries && b.Finished() {
		if p.retries, err = h.awaitRetries(r.Context(), b, q.wait); err != nil {
			return err
		}
	}
	if err := p.fill(r.Context()); err != nil {
		return err
	}
	if err := h.addItems(b, &p.BatchResults); err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, p.BatchResults)
}

// awaitRetries returns the retries of a batch when they have finished, or after limit.
func (h *Resource) awaitRetries(ctx context.Context, b *state.Batch, limit time.Duration) ([]*state.Batch, error) {
	until := time.Now().Add(limit)
	if err := h.State.Sync(ctx); err != nil {
		return nil, err
	}
	for _, retry := range batch.RetriesOf(h.State.Snapshot(), b) {
		if _, err := h.await(ctx, retry.ID(), time.Until(until), (*state.Batch).Finished); err != nil && !errors.Is(err, errNoSuchBatch) {
			return nil, err
		}
	}
	return batch.RetriesOf(h.State.Snapshot(), b), nil
}

// addItems adds to each result of a page the arguments of its item, and shortens the page if the arguments are too long.
// It reads the items in index order, so that each stored piece of the batch is opened only once.
func (h *Resource) addItems(b *state.Batch, page *api.BatchResults) error {
	if !b.Stored() {
		return nil // it was cancelled before its items had arrived
	}
	for {
		results := make([]*api.BatchResult, len(page.Results))
		for i := range results {
			results[i] = &page.Results[i]
		}
		slices.SortFunc(results, func(a, b *api.BatchResult) int { return a.Index - b.Index })
		items, size := h.Batches.Items(b), 0
		for ; len(results) > 0 && size <= route.MaxPageBytes; results = results[1:] {
			item, err := items.Get(results[0].Index)
			if err != nil {
				return err
			}
			results[0].Args, results[0].OriginalIndex = item.Args, item.Original
			results[0].Name, results[0].Cells, results[0].Line, results[0].Row = item.Name, item.Cells, item.Line, item.Row
			size += item.LabelBytes()
			for _, arg := range item.Args {
				size += len(arg) + 16
			}
		}
		if len(results) == 0 {
			return nil
		}
		kept := len(page.Results) - len(results)
		page.Results, page.Next = page.Results[:kept], page.Results[kept-1].Position
	}
}

// resultsPage collects the results of one answer, with their output.
type resultsPage struct {
	api.BatchResults
	from     *Resource
	reader   string // the owner of the calling key
	batch    *state.Batch
	retries  []*state.Batch // whose results replace those of batch
	records  *batch.Records
	query    resultsQuery
	size     int     // the bytes of output in the page
	reserved []int64 // the page's reservations in the node's memory budget for output
}

// fill adds results until there are no more, or the page is full.
func (p *resultsPage) fill(ctx context.Context) error {
	p.BatchResults = api.BatchResults{Results: []api.BatchResult{}, Next: p.query.after, Counts: codec.RenderCounts(p.batch)}
	p.Paused = p.batch.AwaitsResume() || slices.ContainsFunc(p.retries, (*state.Batch).AwaitsResume)
	if slices.ContainsFunc(p.retries, func(b *state.Batch) bool { return !b.Finished() }) {
		return nil
	}
	began := time.Now()
	ends, next := p.candidates()
	runs, err := p.from.Batches.BestRuns(ctx, p.batch, ends, p.retries)
	if err != nil {
		return err
	}
	for i, run := range runs {
		if p.Next = ends[i]; p.query.omits(run.Batch.Ends[run.End]) {
			continue
		}
		if p.size > route.MaxPageBytes || len(p.Results) > 0 && time.Since(began) > resultsWithin {
			return nil
		}
		if added, err := p.add(ctx, ends[i], run); !added {
			return err
		}
	}
	p.Next = next
	return nil
}

// candidates returns the indexes in Ends of the results that the page may have, and where the next page would then begin.
func (p *resultsPage) candidates() (ends []int, next int) {
	for next = p.query.after; next < len(p.batch.Ends); next++ {
		if index := p.batch.Ends[next].Index(); index < p.query.minIndex || index > p.query.maxIndex {
			continue
		}
		// A retry may have given an unsuccessful item any other outcome.
		if e := p.batch.Ends[next]; p.query.omits(e) && (e.Succeeded() || len(p.retries) == 0) {
			continue
		}
		if len(ends) == p.query.limit {
			break
		}
		ends = append(ends, next)
	}
	return ends, next
}

// add adds the result of a run in the place of an index of Ends, unless this node has no memory left for its output. Lack of memory is an
// error only if the page is still empty.
func (p *resultsPage) add(ctx context.Context, end int, run batch.Run) (added bool, err error) {
	v := codec.RenderEnd(run.Batch, run.End+1)
	if run.Batch != p.batch {
		v.Position, v.Index, v.RetriedIn = end+1, p.batch.Ends[end].Index(), string(run.Batch.ID())
	}
	t, err := p.records.Get(ctx, run.Batch, run.End)
	if err != nil {
		return false, err
	}
	if t == nil {
		v.Forgotten = v.Task != ""
		p.Results = append(p.Results, v)
		return true, nil
	}
	budget := p.from.Memory
	inline := min(p.query.inline, budget.Most()/2)
	if need := stream.InlineMemory(t, inline); need > 0 {
		switch {
		case budget.Reserve(p.reader, need):
			p.reserved = append(p.reserved, need)
		case len(p.Results) > 0:
			return false, nil
		default:
			return false, budget.Refusal(p.reader, route.AnswerMemory, "ask for less with ?max_inline")
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, resultsWithin)
		defer cancel()
	}
	output, incomplete, err := p.from.Output.Inline(ctx, t, inline)
	if err != nil {
		return false, err
	}
	v.OutputIncomplete = incomplete
	codec.AddRecord(&v, t, output[0], output[1], inline > 0)
	p.Results, p.size = append(p.Results, v), p.size+len(output[0])+len(output[1])+len(v.Stdout.Tail)+len(v.Stderr.Tail)
	return true, nil
}

// release returns the memory of the page to the node's budget.
func (p *resultsPage) release() {
	for _, n := range p.reserved {
		p.from.Memory.Release(p.reader, n)
	}
}
