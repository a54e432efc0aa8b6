package api

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"
)

// Timing says when a schedule starts its runs.
type Timing struct {
	// Cron has the five fields of a crontab, as in "0 3 * * *", or is a word such as "@daily".
	Cron string `json:"cron"`
	// TimeZone is a name such as "Europe/Berlin". The programs run in it too. The default is UTC.
	TimeZone string `json:"time_zone,omitempty"`
	// Overlap starts a run even while an earlier run or its retry is unfinished. By default, that run is skipped.
	Overlap bool `json:"overlap,omitempty"`
}

// ScheduleRequest is the body of PUT /v2/schedules/{name}. Sent as application/json, it schedules its Task, and each
// run is a batch with one item. Sent as BatchType, it is the first line, and each further line is a BatchItem.
type ScheduleRequest struct {
	Timing
	BatchRequest
	// Replace allows the request to replace a schedule that runs with another key of the team. Without it, such a
	// request fails with CodeScheduleExists. The caller's own schedule is always replaced.
	Replace bool `json:"replace,omitempty"`
}

// Schedule is a stored batch or task that the cluster runs at certain times. Each run is a batch with the schedule's name.
type Schedule struct {
	Name        string `json:"name"`
	Owner       string `json:"owner"`                  // the key it belongs to, or team:NAME
	SubmittedBy string `json:"submitted_by,omitempty"` // the key, if the owner is a team
	KeyName     string `json:"key_name,omitempty"`     // the name of the key with which it runs
	// KeyExpiresAt is when the key with which the schedule runs expires, which stops the schedule. Zero: never.
	KeyExpiresAt time.Time `json:"key_expires_at,omitzero"`
	Timing
	// SetsTZ is true if the programs run in TimeZone. That is so if the request that stored the schedule named the zone,
	// unless the cluster was older than release 1.6.0 then.
	SetsTZ bool `json:"sets_tz,omitempty"`
	Paused bool `json:"paused,omitempty"`
	// StoppedBecause says why the schedule cannot start any run, for example because its key was revoked.
	StoppedBecause string `json:"stopped_because,omitempty"`
	// Attention is set if the schedule has failed, is stopped or is overdue, unless it is paused.
	Attention *ScheduleAttention `json:"attention,omitempty"`
	// Next has the next five due times, with the offsets of TimeZone. The first is in the past while a run is late.
	// It is empty while the schedule is paused or stopped.
	Next []time.Time `json:"next"`
	// Runs are the last 20 runs, newest first. In a list of schedules, Next and Runs have at most one entry.
	Runs      []ScheduleRun `json:"runs"`
	Items     int           `json:"items"`
	Webhook   bool          `json:"webhook,omitempty"` // whether the schedule has one
	UpdatedAt time.Time     `json:"updated_at"`
	// Upload is set in the response to a request that announces files. Pass it to Client.SendBatchFiles and
	// Client.SendItemFiles as the batch's ID. The schedule is created or replaced when the last file has arrived.
	Upload string `json:"upload,omitempty"`
	// Warning is as in Batch. Client.AdoptSchedule can return one too.
	Warning string `json:"warning,omitempty"`
	// Replaced describes the earlier schedule of this name for people. Only the response that stores a schedule has it.
	Replaced string `json:"replaced,omitempty"`

	// These are as in Batch. Lists of schedules omit ItemPattern and Columns.
	Spec        Spec        `json:"spec"`
	ItemPattern ItemPattern `json:"item_pattern,omitzero"`
	Columns     []string    `json:"columns,omitempty"`
	Parallel    int         `json:"parallel,omitzero"`
	Rate        float64     `json:"rate,omitzero"`
	Halt        *BatchHalt  `json:"halt,omitempty"`
	ItemFiles   bool        `json:"item_files,omitempty"`
}

// The reasons for which a schedule needs attention.
const (
	ScheduleFailed  = "failed"  // its newest run was refused, or has items that no retry has made succeed
	ScheduleStopped = "stopped" // it cannot start any run
	ScheduleOverdue = "overdue" // its last due time was skipped, or has not started within a minute
	SchedulePaused  = "paused"  // only in a ScheduleNotice, because a pause needs no attention
)

// ScheduleAttention says why a schedule needs attention.
type ScheduleAttention struct {
	Reason string `json:"reason"`
	Cause  string `json:"cause"`           // for people
	Batch  string `json:"batch,omitempty"` // the run whose items have failed
}

// ScheduleNotice names a schedule that needs attention or is paused.
type ScheduleNotice struct {
	Name  string `json:"name"`
	Owner string `json:"owner"`
	ScheduleAttention
}

// The states of a schedule's run.
const (
	RunRunning   = "running"
	RunSucceeded = "succeeded" // every item has succeeded
	RunFailed    = "failed"    // an item has not succeeded, or the cluster has refused the run
	RunSkipped   = "skipped"
)

// ScheduleRun says what has become of a due time of a schedule, or of a manual start.
type ScheduleRun struct {
	DueAt time.Time `json:"due_at"`
	// Until is set if the entry stands for all due times from DueAt to Until, which did not start for the same reason.
	Until  time.Time `json:"until,omitzero"`
	Manual bool      `json:"manual,omitempty"`
	State  string    `json:"state"`
	Reason string    `json:"reason,omitempty"` // why the run did not start
	Batch  string    `json:"batch,omitempty"`  // empty if the run did not start
	// Counts are those of Batch, without its retries. They remain when the batch is deleted.
	Counts *BatchCounts `json:"counts,omitempty"`
	// Fixed is true if retries have made up for all items that had not succeeded.
	Fixed bool `json:"fixed,omitempty"`
}

// Last returns the last due time that the entry stands for.
func (r ScheduleRun) Last() time.Time {
	if r.Until.IsZero() {
		return r.DueAt
	}
	return r.Until
}

// Details says for people how far the run has come, or why it did not start.
func (r ScheduleRun) Details() string {
	text := r.Reason
	if n := r.Counts; n != nil {
		text = fmt.Sprintf("%d of %d succeeded", n.Succeeded, n.Items)
	}
	if r.Fixed {
		text += ", and the others in a retry"
	}
	if r.Manual {
		text += " (started on request)"
	} else if !r.Until.IsZero() {
		text += " (all runs since " + r.DueAt.Format("2006-01-02 15:04 -07:00") + ")"
	}
	return text
}

// ScheduleList is one page of schedules, ordered by owner and name.
type ScheduleList struct {
	Schedules []Schedule `json:"schedules"`
	Next      string     `json:"next_cursor,omitempty"` // empty on the last page
}

// ScheduleRef names a schedule.
type ScheduleRef struct {
	Name  string
	Owner string // empty for the caller's own; another key or team requires RoleOperate
}

func (s ScheduleRef) call(method, action string) call {
	return call{method: method, path: "/v2/schedules/" + url.PathEscape(s.Name) + action, query: ListOptions{Owner: s.Owner}.query()}
}

// ScheduleTask creates or replaces the schedule r.Name, which runs r.Task once at each due time. A schedule that
// is replaced keeps its last runs, and stays paused if it was.
func (c *Client) ScheduleTask(ctx context.Context, r ScheduleRequest) (_ *Schedule, err error) {
	q := ScheduleRef{Name: r.Name}.call(http.MethodPut, "")
	if q.body, err = encode(r); err != nil {
		return nil, fmt.Errorf("encode schedule: %w", err)
	}
	return store[Schedule](ctx, c, q)
}

// ScheduleBatch is like ScheduleTask, but each run is a batch of the items. It reads items as StreamBatch does.
func (c *Client) ScheduleBatch(ctx context.Context, r ScheduleRequest, items iter.Seq[BatchItem]) (*Schedule, error) {
	q := ScheduleRef{Name: r.Name}.call(http.MethodPut, "")
	q.header = http.Header{"Content-Type": {BatchType}}
	return storeStreamed[Schedule](ctx, c, q, r, items)
}

// ScheduleListOptions select schedules. The zero value selects the first page of the caller's own.
type ScheduleListOptions struct {
	Limit  int    // at most MaxList; 0: DefaultList
	Cursor string // ScheduleList.Next of the previous page
	Owner  string // a key or team, or "*" for all; other owners require RoleOperate
}

// Schedules returns one page of schedules.
func (c *Client) Schedules(ctx context.Context, o ScheduleListOptions) (*ScheduleList, error) {
	query := ListOptions{Limit: o.Limit, Cursor: o.Cursor, Owner: o.Owner}.query()
	return fetch[ScheduleList](ctx, c, call{method: http.MethodGet, path: "/v2/schedules", query: query})
}

// Schedule returns a schedule with its next times and its last runs.
func (c *Client) Schedule(ctx context.Context, s ScheduleRef) (*Schedule, error) {
	return fetchOrNil[Schedule](ctx, c, s.call(http.MethodGet, ""))
}

// PauseSchedule makes a schedule skip its due times. A run that has started continues.
func (c *Client) PauseSchedule(ctx context.Context, s ScheduleRef) (*Schedule, error) {
	return fetchOrNil[Schedule](ctx, c, s.call(http.MethodPost, "/pause"))
}

// ResumeSchedule ends the pause of a schedule. The runs that it has skipped do not start. It fails, and changes
// nothing, if the schedule could not start a run now.
func (c *Client) ResumeSchedule(ctx context.Context, s ScheduleRef) (*Schedule, error) {
	return fetchOrNil[Schedule](ctx, c, s.call(http.MethodPost, "/resume"))
}

// StartSchedule starts an additional run of one of the caller's schedules now, even if that is paused, and returns the run's
// batch. key is as for SubmitBatch. If the run would overlap with another, the error is a *Problem with the code CodeStale.
func (c *Client) StartSchedule(ctx context.Context, name, key string) (*Batch, error) {
	return c.startSchedule(ctx, name, key, nil)
}

// StartScheduleAt is like StartSchedule, but the run is for an earlier time, which it gets as ECS_SCHEDULED_AT. at is
// in RFC 3339, or lacks the offset and is in the schedule's zone, or is a date on which the schedule is due once. A run
// for a later time remains the result of the name.
func (c *Client) StartScheduleAt(ctx context.Context, name, at, key string) (*Batch, error) {
	return c.startSchedule(ctx, name, key, url.Values{"at": {at}})
}

func (c *Client) startSchedule(ctx context.Context, name, key string, query url.Values) (*Batch, error) {
	q := ScheduleRef{Name: name}.call(http.MethodPost, "/start")
	q.query = query
	q.header = http.Header{HeaderIdempotencyKey: {cmp.Or(key, newKey())}}
	return fetchOrNil[Batch](ctx, c, q)
}

// ScheduleAdoption is the body of POST /v2/schedules/{name}/adopt.
type ScheduleAdoption struct {
	Webhook *Webhook `json:"webhook,omitempty"` // nil: the schedule has none from now on
}

// AdoptSchedule makes a schedule of the caller's team run with the caller's key. The schedule keeps everything but its
// webhook. The answer's Warning says if one was dropped, and which credentials the schedule still has.
func (c *Client) AdoptSchedule(ctx context.Context, name string, r ScheduleAdoption) (_ *Schedule, err error) {
	q := ScheduleRef{Name: name}.call(http.MethodPost, "/adopt")
	if q.body, err = encode(r); err != nil {
		return nil, fmt.Errorf("encode the adoption of a schedule: %w", err)
	}
	return fetchOrNil[Schedule](ctx, c, q)
}

// DeleteSchedule removes a schedule and its input. Its runs continue, and keep their results.
func (c *Client) DeleteSchedule(ctx context.Context, s ScheduleRef) error {
	_, err := c.do(ctx, s.call(http.MethodDelete, ""))
	return err
}
