package cachet

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Latest returns the time of a metric's newest point; zero if it has none.
func (c *Client) Latest(ctx context.Context, metric int) (time.Time, error) {
	// Version 2 can't be asked for an order: 2.4 lists the newest point first, and 2.3 last.
	first, count, err := c.point(ctx, metric, 1)
	if err != nil || count <= 1 {
		return first, err
	}
	last, _, err := c.point(ctx, metric, count)
	if err != nil || last.After(first) {
		return last, err
	}
	return first, nil
}

// point returns the time of the point at a position in a metric's list, which begins with 1,
// or zero if there is none. Only version 2 tells the count of all points.
func (c *Client) point(ctx context.Context, metric, position int) (at time.Time, count int, err error) {
	query := url.Values{"per_page": {"1"}, "page": {strconv.Itoa(position)}}
	maps.Copy(query, c.dialect.newest)
	var answer page
	path := fmt.Sprintf("/metrics/%d/points", metric)
	if err := c.api.Do(ctx, http.MethodGet, path, query, nil, &answer); err != nil || len(answer.Data) == 0 {
		return time.Time{}, 0, err
	}
	point, err := c.dialect.item(answer.Data[0])
	if err != nil {
		return time.Time{}, 0, fmt.Errorf("read a point of Cachet's metric %d: %w", metric, err)
	}
	at, err = c.timeOf(point)
	return at, answer.Meta.Pagination.Total, err
}

// timeOf returns when a point was measured.
func (c *Client) timeOf(point item) (time.Time, error) {
	text := point.CreatedAt
	if text == "" {
		text = point.Created.Text
	}
	at, err := time.ParseInLocation(time.DateTime, text, c.zone)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the time of a point from Cachet: %w", err)
	}
	return at, nil
}

// ZoneError means that the configured time zone is not that of the status page.
type ZoneError struct{ Sent, Shown string }

// Error implements error.
func (e *ZoneError) Error() string {
	return fmt.Sprintf("Cachet shows a point of %s as %s: set cachet.timezone to the status page's APP_TIMEZONE", e.Sent, e.Shown)
}

// Add adds a point to a metric. Its time should be a full minute, because Cachet rounds it
// to 30 s. The error is a *ZoneError if the point was added, but its time will not be
// understood later.
func (c *Client) Add(ctx context.Context, metric int, at time.Time, value float64) error {
	var answer struct {
		Data json.RawMessage `json:"data"`
	}
	err := c.api.Do(ctx, http.MethodPost, fmt.Sprintf("/metrics/%d/points", metric), nil,
		map[string]any{"value": value, "timestamp": at.Unix()}, &answer)
	if err != nil {
		return err
	}
	point, err := c.dialect.item(answer.Data)
	if err != nil {
		return fmt.Errorf("read Cachet's answer to a new point: %w", err)
	}
	shown, err := c.timeOf(point)
	if err != nil {
		return err
	}
	// Time zones differ by 15 minutes or more. Less is a point that Cachet has merged.
	if off := shown.Sub(at).Abs(); off >= 14*time.Minute {
		return &ZoneError{at.In(c.zone).Format(time.DateTime), shown.Format(time.DateTime)}
	}
	return nil
}
