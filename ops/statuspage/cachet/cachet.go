// Package cachet is a client for the components and metrics of Cachet, versions 2 and 3,
// as their source describes them (https://github.com/cachethq/cachet, tag v2.3.18 and
// branch 2.4, and https://github.com/cachethq/core).
package cachet

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"ecs/ops/statuspage/rest"
)

// Status is the status of a component.
type Status int

// The statuses that are used here. Others have the number that Cachet gives them.
const (
	Unknown Status = iota
	Operational
	Performance
	Partial
	Major
)

// Client calls the API of one status page. It must not be used concurrently.
type Client struct {
	api     rest.Client
	dialect dialect
	clock   clock
}

// Config configures a Client.
type Config struct {
	URL     string // of the status page
	Version int    // 2 or 3
	Token   string // of the API
	// Zone is Cachet's setting APP_TIMEZONE; nil is UTC. It must be UTC for 2.3, and for
	// version 3 from before 21 August 2026, whose points don't depend on that setting.
	Zone      *time.Location
	Timeout   time.Duration // see rest.Client
	Transport http.RoundTripper
}

// New returns a client.
func New(c Config) (*Client, error) {
	d, known := dialects[c.Version]
	if !known {
		return nil, fmt.Errorf("there is no client for Cachet %d, only for 2 and 3", c.Version)
	}
	times := clock{zone: cmp.Or(c.Zone, time.UTC), shifted: d.shifted, added: make(map[int]reading)}
	return &Client{dialect: d, clock: times, api: rest.Client{
		Service: "Cachet", Base: strings.TrimRight(c.URL, "/") + d.prefix, Transport: c.Transport, Timeout: c.Timeout,
		Header: d.header(c.Token), Reason: reason, Remedy: d.remedy,
	}}, nil
}

// reason returns the text of an error. Both versions have several forms of it.
func reason(body []byte) string {
	var answer struct {
		Message string          `json:"message"`
		Errors  json.RawMessage `json:"errors"`
	}
	_ = json.Unmarshal(body, &answer) // the status is enough if a proxy answered
	if len(answer.Errors) > 0 {
		return strings.TrimSpace(answer.Message + " " + string(answer.Errors))
	}
	return answer.Message
}

// Component is a part of the service on the status page.
type Component struct {
	ID      int
	Name    string
	Status  Status
	Enabled bool // the page shows it
}

// Components returns all components, also those that are disabled.
func (c *Client) Components(ctx context.Context) ([]Component, error) {
	var all []Component
	for _, filter := range c.dialect.components {
		items, err := c.list(ctx, "/components", filter)
		if err != nil {
			return nil, err
		}
		for _, i := range items {
			all = append(all, Component{i.ID, i.Name, c.dialect.status(i.Status), i.Enabled})
		}
	}
	return all, nil
}

// CreateComponent makes an operational component.
func (c *Client) CreateComponent(ctx context.Context, name, description string) error {
	return c.api.Do(ctx, http.MethodPost, "/components", nil, map[string]any{
		"name": name, "description": description, "status": c.dialect.number(Operational), "enabled": true}, nil)
}

// SetStatus changes the status of a component.
func (c *Client) SetStatus(ctx context.Context, of Component, s Status) error {
	// Cachet 2.3 enables the component unless the request says otherwise.
	return c.api.Do(ctx, http.MethodPut, "/components/"+strconv.Itoa(of.ID), nil,
		map[string]any{"status": c.dialect.number(s), "enabled": of.Enabled}, nil)
}

// DeleteComponent removes a component.
func (c *Client) DeleteComponent(ctx context.Context, id int) error {
	return c.remove(ctx, "/components/"+strconv.Itoa(id))
}

// Metric is a graph on the status page.
type Metric struct {
	ID   int
	Name string
	// Threshold is a number of minutes. Cachet keeps one point in each such period.
	Threshold int
}

// EachMinute is the smallest threshold that Cachet accepts.
const EachMinute = 1

// Metrics returns all metrics.
func (c *Client) Metrics(ctx context.Context) ([]Metric, error) {
	items, err := c.list(ctx, "/metrics", nil)
	var all []Metric
	for _, i := range items {
		all = append(all, Metric{i.ID, i.Name, i.Threshold})
	}
	return all, err
}

// CreateMetric makes a metric that shows averages and accepts a point each minute.
func (c *Client) CreateMetric(ctx context.Context, name, suffix, description string) error {
	body := map[string]any{"name": name, "suffix": suffix, "description": description,
		"calc_type": 1, "places": 0, "threshold": EachMinute}
	maps.Copy(body, c.dialect.metric)
	return c.api.Do(ctx, http.MethodPost, "/metrics", nil, body, nil)
}

// AcceptEachMinute sets a metric's threshold to EachMinute.
func (c *Client) AcceptEachMinute(ctx context.Context, m Metric) error {
	// Version 3 before July 2026 fails without the name.
	return c.api.Do(ctx, http.MethodPut, "/metrics/"+strconv.Itoa(m.ID), nil, map[string]any{"name": m.Name, "threshold": EachMinute}, nil)
}

// DeleteMetric removes a metric with its points.
func (c *Client) DeleteMetric(ctx context.Context, id int) error {
	return c.remove(ctx, "/metrics/"+strconv.Itoa(id))
}

func (c *Client) remove(ctx context.Context, path string) error {
	err := c.api.Do(ctx, http.MethodDelete, path, nil, nil, nil)
	if rest.Missing(err) {
		return nil // an earlier try has removed it
	}
	return err
}

// page is an answer with a list.
type page struct {
	Data []json.RawMessage `json:"data"`
	Meta struct {
		Pagination struct {
			Total int `json:"total"`
		} `json:"pagination"`
	} `json:"meta"` // version 2
}

// list returns all items below a path.
func (c *Client) list(ctx context.Context, path string, filter url.Values) ([]item, error) {
	const most = 100 // per page, in version 3
	var all []item
	for number := 1; ; number++ {
		query := url.Values{"per_page": {strconv.Itoa(most)}, "page": {strconv.Itoa(number)}}
		maps.Copy(query, filter)
		var answer page
		if err := c.api.Do(ctx, http.MethodGet, path, query, nil, &answer); err != nil {
			return nil, err
		}
		for _, raw := range answer.Data {
			one, err := c.dialect.item(raw)
			if err != nil {
				return nil, fmt.Errorf("read Cachet's %s: %w", path[1:], err)
			}
			all = append(all, one)
		}
		if len(answer.Data) < most {
			return all, nil
		}
	}
}
