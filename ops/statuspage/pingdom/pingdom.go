// Package pingdom is a client for the checks of Pingdom's API 3.1 and their results, as
// https://docs.pingdom.com/api/ describes them.
package pingdom

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/internal/lazy"
	"ecs/ops/statuspage/rest"
)

// URL is the address of the API.
const URL = "https://api.pingdom.com/api/3.1"

// The states of a check and of a result that say something about the service. Down is a
// failure that a second probe has confirmed.
const (
	Up   = "up"
	Down = "down"
)

const (
	// page is the largest number of results in one answer.
	page = 1000
	// window is the longest period that is asked for at once: the API skips at most 43,200
	// results, which a check each minute has in 30 days.
	window = 7 * 24 * time.Hour
)

// Client calls the API.
type Client struct{ api rest.Client }

// New returns a client. An empty base is URL; timeout is that of rest.Client. The token
// needs the access level "Read/Write" for changes of checks.
func New(base, token string, timeout time.Duration, transport http.RoundTripper) *Client {
	return &Client{rest.Client{
		Service: "Pingdom", Base: strings.TrimRight(cmp.Or(base, URL), "/"), Transport: transport, Timeout: timeout,
		Header: http.Header{"Authorization": {"Bearer " + token}},
		Reason: reason, Remedy: remedy, After: untilReset,
	}}
}

func reason(body []byte) string {
	var answer struct {
		Error struct {
			Message string `json:"errormessage"`
		} `json:"error"`
	}
	_ = json.Unmarshal(body, &answer) // the status is enough if a proxy answered
	return strings.TrimSpace(answer.Error.Message)
}

func remedy(status int) string {
	switch status {
	case http.StatusUnauthorized:
		return "set pingdom.token to a valid API token; My Pingdom creates them under Settings > Pingdom API"
	case http.StatusForbidden:
		return `create an API token with the access level "Read/Write" in My Pingdom, and set pingdom.token to it`
	}
	return ""
}

var limit = lazy.Regexp(`Remaining: *(\d+) +Time until reset: *(\d+)`)

// untilReset returns the pause after which the exhausted limit is reset. The API has one
// for a short and one for a long period.
func untilReset(h http.Header) time.Duration {
	var longest time.Duration
	for _, name := range []string{"Req-Limit-Short", "Req-Limit-Long"} {
		if m := limit().FindStringSubmatch(h.Get(name)); m != nil && m[1] == "0" {
			seconds, _ := strconv.ParseInt(m[2], 10, 32) // digits; 0 if there are too many
			longest = max(longest, time.Duration(seconds)*time.Second)
		}
	}
	return longest
}

// Check is an HTTP check.
type Check struct {
	ID         int
	Name       string
	Type       string // http for those that New makes
	Host       string
	Resolution time.Duration // the interval
	Status     string        // Up, Down, unconfirmed_down, unknown or paused
}

// Checks returns all checks of the account.
func (c *Client) Checks(ctx context.Context) ([]Check, error) {
	var answer struct {
		Checks []struct {
			ID         int    `json:"id"`
			Name       string `json:"name"`
			Type       string `json:"type"`
			Hostname   string `json:"hostname"`
			Resolution int    `json:"resolution"` // minutes
			Status     string `json:"status"`
		} `json:"checks"`
	}
	if err := c.api.Do(ctx, http.MethodGet, "/checks", nil, nil, &answer); err != nil {
		return nil, err
	}
	var checks []Check
	for _, a := range answer.Checks {
		checks = append(checks, Check{ID: a.ID, Name: a.Name, Type: a.Type, Host: a.Hostname,
			Resolution: time.Duration(a.Resolution) * time.Minute, Status: a.Status})
	}
	return checks, nil
}

// HTTP is the configuration of an HTTP check.
type HTTP struct {
	Name       string `json:"name"`
	Host       string `json:"host"`
	Resolution int    `json:"resolution"` // minutes: 1, 5, 15, 30 or 60
	URL        string `json:"url"`        // path and query
	Encryption bool   `json:"encryption"`
	Port       int    `json:"port"`
	Auth       string `json:"auth"`               // user:password
	PostData   string `json:"postdata,omitempty"` // makes the request a POST
	// Headers has at most one element, "Name:value"; more need other fields.
	Headers []string `json:"requestheaders,omitempty"`
}

// Create makes a check.
func (c *Client) Create(ctx context.Context, h HTTP) error {
	return c.api.Do(ctx, http.MethodPost, "/checks", nil, struct {
		HTTP
		Type string `json:"type"`
	}{h, "http"}, nil)
}

// Update changes a check. The type of a check can't change.
func (c *Client) Update(ctx context.Context, id int, h HTTP) error {
	// A field that is absent keeps its value, so the optional ones are always sent.
	return c.api.Do(ctx, http.MethodPut, "/checks/"+strconv.Itoa(id), nil, struct {
		HTTP
		PostData string   `json:"postdata"`
		Headers  []string `json:"requestheaders"`
	}{h, h.PostData, append([]string{}, h.Headers...)}, nil)
}

// Delete removes a check with its results.
func (c *Client) Delete(ctx context.Context, id int) error {
	err := c.api.Do(ctx, http.MethodDelete, "/checks/"+strconv.Itoa(id), nil, nil, nil)
	if rest.Missing(err) {
		return nil // an earlier try has removed it
	}
	return err
}

// Result is the result of one test from one probe.
type Result struct {
	Time   time.Time
	Status string
	Took   time.Duration // 0 if there was no answer
	Probe  int
	Reason string // of a failure, for people
}

// Results returns the results from the first time up to, not including, the second one,
// the oldest first. Unconfirmed failures are left out: Pingdom repeats such a test from a
// second probe, whose result decides.
func (c *Client) Results(ctx context.Context, check int, from, to time.Time) ([]Result, error) {
	var all []Result
	for start := from; start.Before(to); start = start.Add(window) {
		end := to
		if next := start.Add(window); next.Before(to) {
			end = next
		}
		for offset := 0; ; offset += page {
			some, err := c.page(ctx, check, start, end, offset)
			if err != nil {
				return nil, err
			}
			all = append(all, some...)
			if len(some) < page {
				break
			}
		}
	}
	all = slices.DeleteFunc(all, func(r Result) bool {
		// The reference has "unconfirmed" for a result, and "unconfirmed_down" for a check.
		return r.Time.Before(from) || !r.Time.Before(to) || strings.HasPrefix(r.Status, "unconfirmed")
	})
	slices.SortFunc(all, func(a, b Result) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Probe, b.Probe)) })
	// Results that arrive between two pages move others to the next page.
	return slices.CompactFunc(all, func(a, b Result) bool { return a.Time.Equal(b.Time) && a.Probe == b.Probe }), nil
}

func (c *Client) page(ctx context.Context, check int, from, to time.Time, offset int) ([]Result, error) {
	var answer struct {
		Results []struct {
			Probe        int    `json:"probeid"`
			Time         int64  `json:"time"` // Unix seconds
			Status       string `json:"status"`
			ResponseTime int64  `json:"responsetime"` // milliseconds; absent without an answer
			Description  string `json:"statusdesclong"`
		} `json:"results"`
	}
	query := url.Values{
		"from": {strconv.FormatInt(from.Unix(), 10)}, "to": {strconv.FormatInt(to.Unix(), 10)},
		"limit": {strconv.Itoa(page)}, "offset": {strconv.Itoa(offset)},
	}
	if err := c.api.Do(ctx, http.MethodGet, fmt.Sprintf("/results/%d", check), query, nil, &answer); err != nil {
		return nil, err
	}
	results := make([]Result, len(answer.Results))
	for i, a := range answer.Results {
		results[i] = Result{Time: time.Unix(a.Time, 0).UTC(), Status: a.Status, Probe: a.Probe,
			Took: time.Duration(a.ResponseTime) * time.Millisecond, Reason: a.Description}
	}
	return results, nil
}
