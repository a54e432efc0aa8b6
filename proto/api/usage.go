package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// UsageReport is what owners have used on the days from From to To. Days are those of UTC, in the
// form 2006-01-02.
type UsageReport struct {
	From   string       `json:"from"`
	To     string       `json:"to"`
	Owners []OwnerUsage `json:"owners"`
}

// OwnerUsage is the usage of a team, or of a key without a team.
type OwnerUsage struct {
	Owner       string `json:"owner"`
	Name        string `json:"name,omitempty"`      // of a key
	StoredBytes int64  `json:"stored_bytes"`        // output and files that its tasks and batches keep now
	MaxStored   Size   `json:"max_stored,omitzero"` // the ceiling on those
	// DefaultPauseBytes is the size of the sandboxes that were paused by default. It is no part of StoredBytes.
	DefaultPauseBytes int64        `json:"default_pause_bytes,omitzero"`
	Total             UsageFigures `json:"total"`
	Days              []DayUsage   `json:"days,omitempty"` // oldest first, without days on which nothing was used
}

// DayUsage is the usage of one owner on one day.
type DayUsage struct {
	Day string `json:"day"`
	UsageFigures
}

// UsageFigures are sums over attempts. An attempt is counted when it ends, for the time since it was
// placed on its node, and is divided among the days of that time.
type UsageFigures struct {
	Tasks              int64   `json:"tasks"`    // that have finished
	Attempts           int64   `json:"attempts"` // that have ended
	ReservedCPUSeconds float64 `json:"reserved_cpu_seconds"`
	UsedCPUSeconds     float64 `json:"used_cpu_seconds"`
	ReservedGiBSeconds float64 `json:"reserved_memory_gib_seconds"`
	UsedGiBSeconds     float64 `json:"used_memory_gib_seconds"` // by the peak of each attempt
	// GPUSeconds is the GPUs of each attempt, multiplied by its seconds.
	GPUSeconds float64 `json:"gpu_seconds,omitzero"`
	// DeletedEarly counts finished tasks that were deleted before their retention ended, to make room.
	DeletedEarly int64 `json:"deleted_early"`
}

// UsageOptions select a part of the usage.
type UsageOptions struct {
	Owner  string // a key or team:NAME; empty: all for an operator, and otherwise the caller
	Days   int    // how many, up to today; 0: 90, which is the most
	Totals bool   // leave out the single days
}

func (o UsageOptions) query() url.Values {
	q := url.Values{"totals": {strconv.FormatBool(o.Totals)}}
	if o.Owner != "" {
		q.Set("owner", o.Owner)
	}
	if o.Days != 0 {
		q.Set("days", strconv.Itoa(o.Days))
	}
	return q
}

// Usage returns what owners have used.
func (c *Client) Usage(ctx context.Context, o UsageOptions) (*UsageReport, error) {
	return fetch[UsageReport](ctx, c, call{method: http.MethodGet, path: "/v2/usage", query: o.query()})
}

// UsageCSV writes the same figures as CSV. After an error what was written is incomplete.
func (c *Client) UsageCSV(ctx context.Context, o UsageOptions, w io.Writer) error {
	q := o.query()
	q.Set("format", "csv")
	resp, err := c.do(ctx, call{method: http.MethodGet, path: "/v2/usage", query: q})
	if err != nil {
		return err
	}
	_, err = io.Copy(w, resp.Body)
	return errors.Join(err, resp.Body.Close())
}
