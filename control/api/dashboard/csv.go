package dashboard

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"

	"ecs/internal/resultcsv"
	"ecs/proto/api"
)

// maxWaitingRows is how many bytes of rows a download holds back in order to sort them.
const maxWaitingRows = 8 << 20

var errStillRunning = &api.Problem{Status: http.StatusConflict, Title: "Not finished", Code: api.CodeNotFinished,
	Detail: "the batch or one of its retries is still running: download the table when they have finished"}

// downloadCSV sends the table that `ecsctl batch results --csv` prints.
func downloadCSV(t *request) error {
	var b *api.Batch
	for b == nil || b.RetryOf != "" {
		b = new(api.Batch)
		if err := t.v.Ask(t.subject("batches"), b); err != nil {
			return err
		}
		t.id = b.RetryOf
	}
	if !b.Finished() {
		return errStillRunning
	}
	if b.OutdatedBecause != "" {
		return &api.Problem{Status: http.StatusConflict, Title: "Outdated", Code: api.CodeStale,
			Detail: b.OutdatedBecause + "; to get the table anyway, use the page of batch " + b.ID}
	}
	file := &csvFile{forwarder{ResponseWriter: t.w, visit: &visit{t.d, t.w, t.r}}, cmp.Or(b.Name, b.ID) + ".csv"}
	asked := t.r.URL.Query()
	options := resultcsv.Options{Exact: asked.Get("exact-cells") == "on", Reasons: asked.Get("reasons") == "on",
		BOM: asked.Get("bom") == "on"}
	err := writeCSV(t.r.Context(), file, &csvRows{caller: t.v, batch: b, options: options})
	if err != nil && file.begun {
		t.d.Log.WarnContext(t.r.Context(), "the download of a batch's table was interrupted", "batch", b.ID, "err", err)
		panic(http.ErrAbortHandler) // a regular end would make the browser keep a part of the table as the whole
	}
	return err
}

// csvFile is a response that becomes a download with its first byte, so that an earlier error can still be a page.
type csvFile struct {
	forwarder
	name string
}

// Write implements io.Writer.
func (f *csvFile) Write(p []byte) (int, error) {
	if !f.begun {
		f.Header().Set("Content-Type", "text/csv; charset=utf-8")
		f.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": f.name}))
	}
	return f.forwarder.Write(p)
}

// csvRows makes the rows of a finished batch.
type csvRows struct {
	caller  Caller
	batch   *api.Batch
	options resultcsv.Options
	table   *resultcsv.Table // nil until the first result
}

// writeCSV writes the table of a finished batch in the order of its input.
func writeCSV(ctx context.Context, w io.Writer, source *csvRows) error {
	b := source.batch
	if b.Counts.Items == 0 {
		_, err := w.Write(resultcsv.New(b, nil, source.options).Header())
		return err
	}
	out := bufio.NewWriterSize(w, 64<<10)
	for first, most := 0, api.MaxBatchResults; first < b.Counts.Items; {
		rows, err := source.read(ctx, first, min(most, b.Counts.Items-first))
		if err != nil {
			return err
		}
		if first == 0 {
			rows[0] = append(source.table.Header(), rows[0]...)
		}
		for _, row := range rows {
			if _, err := out.Write(row); err != nil {
				return err
			}
		}
		first, most = first+len(rows), min(2*len(rows), api.MaxBatchResults)
	}
	return out.Flush()
}

// read returns the rows of consecutive items. If they are large, it returns fewer than most, but at least one.
func (c *csvRows) read(ctx context.Context, first, most int) ([][]byte, error) {
	rows, size := make([][]byte, most), 0
	for after := 0; slices.ContainsFunc(rows, func(row []byte) bool { return row == nil }); {
		var page api.BatchResults
		err := c.caller.Ask(fmt.Sprintf("/v2/batches/%s/results?retries=true&max_inline=%d&min_index=%d&max_index=%d&after=%d",
			c.batch.ID, storedBytes, first, first+len(rows)-1, after), &page)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		if page.Next == after {
			return nil, errStillRunning
		}
		after = page.Next
		for _, r := range page.Results {
			at := r.Index - first
			if at >= len(rows) {
				continue
			}
			if rows[at], err = c.row(ctx, &r); err != nil {
				return nil, err
			}
			for size += len(rows[at]); size > maxWaitingRows && len(rows) > 1; rows = slices.Delete(rows, len(rows)-1, len(rows)) {
				size -= len(rows[len(rows)-1])
			}
		}
	}
	return rows, nil
}

// row fails unless it gets the item's stdout, or that is gone for good. The row's outcome then says so.
func (c *csvRows) row(ctx context.Context, r *api.BatchResult) ([]byte, error) {
	var stdout bytes.Buffer
	if r.Stdout != nil && r.Stdout.Bytes <= resultcsv.MaxStdout {
		stream := streamReader{c.caller, "/v2/tasks/" + r.Task + "/output?stream=stdout", r.Stdout}
		tail, _ := stream.tail()
		err := stream.copy(ctx, &stdout, 0, r.Stdout.Bytes-int64(len(tail)))
		if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeOutputLost}) {
			return nil, err
		}
		stdout.Write(tail)
	}
	var stderr bytes.Buffer
	if c.options.Reasons && !r.Succeeded() && r.Stderr != nil {
		stream := streamReader{c.caller, "/v2/tasks/" + r.Task + "/output?stream=stderr", r.Stderr}
		err := stream.copy(ctx, &stderr, max(0, r.Stderr.Bytes-resultcsv.ReasonBytes), r.Stderr.Bytes)
		if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeOutputLost}) {
			return nil, err
		}
	}
	if c.table == nil {
		c.table = resultcsv.New(c.batch, r, c.options)
	}
	row, _ := c.table.Row(r, stdout.Bytes(), stderr.Bytes())
	return row, nil
}
