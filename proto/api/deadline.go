package api

import (
	"context"
	"net/http"
	"time"
)

// DeadlineRequest is the body of POST /v2/tasks/{id}/deadline.
type DeadlineRequest struct {
	In Duration `json:"in"` // the time from now until the new deadline
}

// SetDeadline moves the deadline of an unfinished task, earlier or later, to the given time from now.
// The deadline can't be moved beyond the task's Timeouts.Run or the ceiling of its key.
func (c *Client) SetDeadline(ctx context.Context, id string, in time.Duration) (*Task, error) {
	return fetchOrNil[Task](ctx, c, call{method: http.MethodPost, path: taskPath(id) + "/deadline", from: DeadlineRequest{In: Duration(in)}})
}
