package statuspage

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Cachet is a fake of the API of Cachet 2 or of the core of Cachet 3.
type Cachet struct {
	Version int
	// Early makes version 2 behave like 2.3.18 instead of 2.4, and version 3 like its core of
	// June 2026 instead of August 2026.
	Early bool
	Token string
	// Zone is the setting APP_TIMEZONE; nil: UTC.
	Zone *time.Location

	mu                  sync.Mutex
	last                int
	components, metrics map[int]object
	points              map[int][]Point
}

// Components returns the status number of each component, by name.
func (c *Cachet) Components() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[string]int)
	for _, o := range c.components {
		all[o["name"].(string)] = int(o["status"].(float64))
	}
	return all
}

// SetStatus changes the status of a component, as an operator does on the dashboard.
func (c *Cachet) SetStatus(name string, status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.component(name)["status"] = float64(status)
}

// Disable hides a component, as an operator does on the dashboard.
func (c *Cachet) Disable(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.component(name)["enabled"] = false
}

// Enabled reports whether the page shows a component.
func (c *Cachet) Enabled(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.component(name)["enabled"] == true
}

func (c *Cachet) component(name string) object {
	for _, o := range c.components {
		if o["name"] == name {
			return o
		}
	}
	return nil
}

// Points returns the points of each metric, by name, the oldest first.
func (c *Cachet) Points() map[string][]Point {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[string][]Point)
	for id, o := range c.metrics {
		points := slices.Clone(c.points[id])
		slices.SortFunc(points, func(a, b Point) int { return a.At.Compare(b.At) })
		all[o["name"].(string)] = points
	}
	return all
}

// AddMetric adds a metric with a threshold, in minutes.
func (c *Cachet) AddMetric(name string, threshold int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(&c.metrics, object{"name": name, "threshold": float64(threshold)})
}

func (c *Cachet) add(to *map[int]object, o object) int {
	if *to == nil {
		*to = make(map[int]object)
	}
	c.last++
	o["id"] = c.last
	(*to)[c.last] = o
	return c.last
}

// ServeHTTP implements http.Handler.
func (c *Cachet) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	prefix, authorized := "/api/v1/", r.Header.Get("X-Cachet-Token") == c.Token
	if c.Version == 3 {
		prefix, authorized = "/api/", r.Header.Get("Authorization") == "Bearer "+c.Token
	}
	path, ok := strings.CutPrefix(r.URL.Path, prefix)
	parts := strings.Split(path, "/")
	list, kinds := &c.components, c.componentKinds(r.Method == http.MethodPost)
	if parts[0] == "metrics" {
		list, kinds = &c.metrics, c.metricKinds(r.Method == http.MethodPost)
	}
	id := 0
	if len(parts) > 1 {
		id, _ = strconv.Atoi(parts[1])
	}
	switch {
	case !ok, parts[0] != "components" && parts[0] != "metrics", id != 0 && (*list)[id] == nil:
		answer(w, http.StatusNotFound, object{"message": "Not found."})
	case !authorized && r.Method != http.MethodGet:
		answer(w, http.StatusUnauthorized, object{"message": "Unauthenticated."})
	case len(parts) == 3 && parts[2] == "points":
		c.servePoints(w, r, id)
	case r.Method == http.MethodGet:
		c.list(w, r, *list)
	case r.Method == http.MethodDelete:
		delete(*list, id)
		w.WriteHeader(http.StatusNoContent)
	default:
		c.put(w, r, list, id, kinds)
	}
}

func (c *Cachet) componentKinds(create bool) map[string]any {
	if create {
		return map[string]any{"name!": "", "description": "", "status!": 1, "enabled": true}
	}
	return map[string]any{"status": 1, "enabled": true}
}

func (c *Cachet) metricKinds(create bool) map[string]any {
	switch {
	case !create:
		return map[string]any{"name": "", "threshold": 1}
	case c.Version == 2:
		return map[string]any{"name!": "", "suffix!": "", "description": "", "default_value!": 1, "calc_type": 1,
			"display_chart": 1, "places": 1, "default_view": 1, "threshold": 1, "visible": 1}
	}
	return map[string]any{"name!": "", "suffix!": "", "description": "", "calc_type": 1, "display_chart": true, "places": 1, "threshold": 1}
}

func (c *Cachet) invalid(w http.ResponseWriter, text string) {
	if c.Version == 2 {
		answer(w, http.StatusBadRequest, object{"errors": []object{{"status": 400, "title": "Bad Request", "detail": text}}})
		return
	}
	answer(w, http.StatusUnprocessableEntity, object{"message": text, "errors": object{}})
}

func (c *Cachet) put(w http.ResponseWriter, r *http.Request, list *map[int]object, id int, kinds map[string]any) {
	body, err := read(r, kinds)
	if err != nil {
		c.invalid(w, err.Error())
		return
	}
	if c.Version == 3 && c.Early && list == &c.metrics && body["name"] == nil {
		answer(w, http.StatusInternalServerError, object{"message": "Server Error"})
		return
	}
	if minutes, is := body["threshold"].(float64); is && (minutes == 0 || math.Mod(60, minutes) != 0) {
		c.invalid(w, "the threshold must divide 60")
		return
	}
	if status, is := body["status"].(float64); is && (c.Version == 2 && status > 4 || c.Version == 3 && (status < 1 || status > 6)) {
		c.invalid(w, "there is no such status")
		return
	}
	status := http.StatusOK
	if id == 0 {
		id = c.add(list, body)
		if c.Version == 3 {
			status = http.StatusCreated
		}
	} else {
		if c.Version == 2 && c.Early && list == &c.components && body["enabled"] == nil {
			body["enabled"] = true
		}
		for name, value := range body {
			(*list)[id][name] = value
		}
	}
	answer(w, status, object{"data": c.shown((*list)[id])})
}

// shown returns an item as the version shows it.
func (c *Cachet) shown(o object) any {
	attributes := maps.Clone(o)
	if c.Version == 2 {
		if status, is := o["status"]; is && c.Early {
			attributes["status"] = fmt.Sprint(status) // as some database drivers return it
		}
		return attributes
	}
	if status, is := o["status"]; is {
		attributes["status"] = object{"human": "some", "value": status}
	}
	return object{"id": "1", "type": "items", "attributes": attributes}
}

func (c *Cachet) list(w http.ResponseWriter, r *http.Request, all map[int]object) {
	items := []any{}
	for _, o := range all {
		enabled, known := o["enabled"].(bool)
		if c.Version == 3 && known && r.URL.Query().Get("filter[enabled]") != strconv.FormatBool(enabled) {
			continue
		}
		items = append(items, o)
	}
	slices.SortFunc(items, func(a, b any) int { return cmp.Compare(a.(object)["id"].(int), b.(object)["id"].(int)) })
	c.page(w, r, items)
}

func (c *Cachet) page(w http.ResponseWriter, r *http.Request, items []any) {
	size, _ := strconv.Atoi(r.URL.Query().Get("per_page"))
	number, _ := strconv.Atoi(r.URL.Query().Get("page"))
	size, number = min(cmp.Or(size, 15), 100), cmp.Or(number, 1)
	body := object{}
	if c.Version == 2 {
		body["meta"] = object{"pagination": object{"total": len(items)}}
	}
	items = items[min((number-1)*size, len(items)):]
	items = items[:min(size, len(items))]
	shown := []any{}
	for _, i := range items {
		shown = append(shown, c.shown(i.(object)))
	}
	body["data"] = shown
	answer(w, http.StatusOK, body)
}
