package api

import (
	"context"
	"net/http"
	"time"
)

// Webhook says whom the cluster calls when a task or a batch has finished. The cluster encrypts
// both fields, and never returns them.
type Webhook struct {
	URL string `json:"url"` // http or https
	// Secret signs the calls in the form of Standard Webhooks: "whsec_" and 24 to 64 random bytes in base64.
	Secret string `json:"secret"`
}

// The types of a WebhookEvent.
const (
	WebhookTaskFinished  = "task.finished"
	WebhookBatchFinished = "batch.finished"
	// A schedule has skipped a run, or the cluster has refused the run. A run that has started ends with WebhookBatchFinished.
	WebhookScheduleSkipped = "schedule.skipped"
	WebhookScheduleFailed  = "schedule.failed"
)

// WebhookEvent is the body with which a webhook is called.
type WebhookEvent struct {
	Type      string      `json:"type"`
	Timestamp time.Time   `json:"timestamp"` // when the task or batch finished
	Data      WebhookData `json:"data"`
}

// WebhookData says how a task or a batch has finished. Its fields are as in Task and Batch.
type WebhookData struct {
	ID             string `json:"id"`
	IdempotencyKey string `json:"idempotency_key,omitempty"`

	Outcome  string `json:"outcome,omitempty"`   // only of a task
	ExitCode *int   `json:"exit_code,omitempty"` // only of a task

	Counts *BatchCounts `json:"counts,omitempty"` // only of a batch

	Name string `json:"name,omitempty"` // of a batch or a schedule
	// Run is the run that a schedule has not started. ID then identifies only this event.
	Run *ScheduleRun `json:"run,omitempty"`
}

// WebhookDelivery is an event that its receiver has not accepted yet.
type WebhookDelivery struct {
	Owner string       `json:"owner"` // the key it belongs to, or team:NAME
	Event WebhookEvent `json:"event"`
	// ExpiresAt is when the cluster stops repeating the call: the first failure after it is the last.
	ExpiresAt time.Time `json:"expires_at"`

	// The following fields count from the last change of leader. They are empty if the leader does not answer.
	Tries     int       `json:"tries,omitzero"`       // calls that have failed
	LastError string    `json:"last_error,omitempty"` // why the last one failed
	NextTryAt time.Time `json:"next_try_at,omitzero"` // the earliest time of the next one
}

// The states of a BatchWebhook.
const (
	WebhookNotDue  = "not_due" // the batch has not finished
	WebhookCalling = "calling" // the receiver has not accepted a call yet
	WebhookDone    = "done"    // the receiver has accepted a call, or the delivery has expired or was removed
)

// BatchWebhook says how far the webhook of a batch is. The fields after State are as in WebhookDelivery.
type BatchWebhook struct {
	State     string    `json:"state"`
	Tries     int       `json:"tries,omitzero"`
	LastError string    `json:"last_error,omitempty"`
	NextTryAt time.Time `json:"next_try_at,omitzero"`
}

// WebhookList is one page of waiting deliveries, oldest first.
type WebhookList struct {
	Deliveries []WebhookDelivery `json:"deliveries"`
	Waiting    int               `json:"waiting"`               // on all pages together
	Next       string            `json:"next_cursor,omitempty"` // empty on the last page
}

// WebhookListOptions select deliveries. Zero: the oldest of the caller.
type WebhookListOptions struct {
	Limit  int    // at most MaxList; 0: DefaultList
	Cursor string // WebhookList.Next of the previous page
	Owner  string // a key, team:NAME, or "*" for all; deliveries of other keys require RoleOperate
}

// Webhooks returns one page of the deliveries that wait, oldest first.
func (c *Client) Webhooks(ctx context.Context, o WebhookListOptions) (*WebhookList, error) {
	query := ListOptions{Limit: o.Limit, Cursor: o.Cursor, Owner: o.Owner}.query()
	return fetch[WebhookList](ctx, c, call{method: http.MethodGet, path: "/v2/webhooks", query: query})
}

// RemovedWebhooks is the answer to DELETE /v2/webhooks.
type RemovedWebhooks struct {
	Removed int `json:"removed"`
}

// RemoveWebhooks drops all deliveries that wait, and returns how many there were. Their receivers get
// no further call. owner is as in WebhookListOptions. The request is not repeated if its answer is lost.
func (c *Client) RemoveWebhooks(ctx context.Context, owner string) (int, error) {
	var answer RemovedWebhooks
	_, err := c.do(ctx, call{method: http.MethodDelete, path: "/v2/webhooks", query: ListOptions{Owner: owner}.query(), into: &answer, once: true})
	return answer.Removed, err
}
