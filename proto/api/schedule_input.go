package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// ScheduleInput is one page of the items of a schedule, in the order in which they were stored.
type ScheduleInput struct {
	// Items have no SecretEnv. An item without a Stdin of its own has that of the schedule's task.
	Items []BatchItem `json:"items"`
	Next  string      `json:"next_cursor,omitempty"` // empty on the last page
}

// ScheduleInput returns one page of the items of one of the caller's schedules. cursor is empty, or ScheduleInput.Next
// of the previous page. If the schedule has been replaced since then, the error is a *Problem with the code CodeStale.
func (c *Client) ScheduleInput(ctx context.Context, name, cursor string) (*ScheduleInput, error) {
	q := ScheduleRef{Name: name}.call(http.MethodGet, "/input")
	q.query = ListOptions{Cursor: cursor}.query()
	return fetchOrNil[ScheduleInput](ctx, c, q)
}

// ScheduleFiles returns a tar of the files that an item of one of the caller's schedules gets, with those that all items
// share. Items count from 0. The caller must close the reader.
func (c *Client) ScheduleFiles(ctx context.Context, name string, item int) (io.ReadCloser, error) {
	q := ScheduleRef{Name: name}.call(http.MethodGet, "/files")
	q.query = url.Values{"item": {strconv.Itoa(item)}}
	resp, err := c.do(ctx, q)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
