package cachet

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
)

// dialect is what differs between the versions.
type dialect struct {
	prefix     string // of the API's paths
	header     func(token string) http.Header
	remedy     func(status int) string
	components []url.Values   // the lists that together have all components
	newest     url.Values     // sorts points, the newest first
	metric     map[string]any // further fields of a new metric
	unknown    int            // the number of the status Unknown
	wrapped    bool           // the fields of an item are in its member "attributes"
	// shifted means that points are shown too early by the offset of APP_TIMEZONE: 2.4 writes
	// their times in UTC, reads them in that zone, and converts them to the zone of the request.
	shifted bool
	// mergesEqual means that a point is dropped if a recent one has the same value, which then
	// counts twice in the graph. West of UTC, the shift keeps a point recent for up to 12 hours.
	mergesEqual bool
}

var dialects = map[int]dialect{
	2: {
		prefix: "/api/v1",
		header: func(token string) http.Header {
			return http.Header{"X-Cachet-Token": {token}, "Time-Zone": {"UTC"}}
		},
		remedy: func(status int) string {
			switch status {
			case http.StatusUnauthorized:
				return "set cachet.token to the API token in your profile on Cachet's dashboard"
			case http.StatusNotFound:
				return "does cachet.url lead to a status page of version 2? `ecsctl statuspage setup` makes what is missing"
			}
			return ""
		},
		components:  []url.Values{nil},
		metric:      map[string]any{"default_value": 0, "default_view": 1, "visible": 1, "display_chart": 1},
		unknown:     0,
		shifted:     true,
		mergesEqual: true,
	},
	3: {
		prefix: "/api",
		header: func(token string) http.Header { return http.Header{"Authorization": {"Bearer " + token}} },
		remedy: func(status int) string {
			switch status {
			case http.StatusUnauthorized:
				return "set cachet.token to a valid API key; Cachet's dashboard creates them under Settings > API keys"
			case http.StatusForbidden:
				return "create an API key with the abilities components.manage, components.delete, metrics.manage, metrics.delete and metric-points.manage, and set cachet.token to it"
			case http.StatusNotFound:
				return "does cachet.url lead to a status page of version 3, and is its API enabled? `ecsctl statuspage setup` makes what is missing"
			}
			return ""
		},
		// Without a filter only enabled components are listed.
		components: []url.Values{{"filter[enabled]": {"true"}}, {"filter[enabled]": {"false"}}},
		// Before July 2026 points can't be sorted by time. They are added in that order.
		newest:  url.Values{"sort": {"-id"}},
		metric:  map[string]any{"display_chart": true},
		unknown: 5,
		wrapped: true,
	},
}

// item has the fields of a component, a metric or a point that are used here.
type item struct {
	ID        int             `json:"id"`
	Name      string          `json:"name"`
	Status    json.RawMessage `json:"status"`
	Enabled   bool            `json:"enabled"`
	Threshold int             `json:"threshold"`
	CreatedAt string          `json:"created_at"` // version 2
	Created   struct {
		Text string `json:"string"`
	} `json:"created"` // version 3
}

// shownTime returns the time of a point as Cachet shows it.
func (i item) shownTime() string { return cmp.Or(i.CreatedAt, i.Created.Text) }

func (d dialect) item(raw json.RawMessage) (item, error) {
	if d.wrapped {
		var wrapper struct {
			Attributes json.RawMessage `json:"attributes"`
		}
		if err := json.Unmarshal(raw, &wrapper); err != nil {
			return item{}, err
		}
		raw = wrapper.Attributes
	}
	var i item
	return i, json.Unmarshal(raw, &i)
}

// status reads the status of a component: a number, which 2.3 may quote and version 3 has in
// an object.
func (d dialect) status(raw json.RawMessage) Status {
	var object struct {
		Value json.Number `json:"value"`
	}
	if json.Unmarshal(raw, &object) != nil && json.Unmarshal(raw, &object.Value) != nil {
		return Unknown
	}
	number, err := strconv.Atoi(object.Value.String())
	if err != nil || number == d.unknown {
		return Unknown
	}
	return Status(number)
}

// number returns the number of a status.
func (d dialect) number(s Status) int {
	if s == Unknown {
		return d.unknown
	}
	return int(s)
}
