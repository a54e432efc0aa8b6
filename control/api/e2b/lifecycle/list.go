package lifecycle

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/internal/task"
)

// listing is the query of a list.
type listing struct {
	metadata     map[string]string
	template     string
	startedAfter time.Time
	states       []string
	ascending    bool
	limit        int
	after        string // the position of the last sandbox on the previous page
}

func parseListing(rawQuery string) (listing, error) {
	l := listing{limit: e2b.MaxPage, states: []string{stateRunning, statePaused}}
	err := e2b.ParseQuery(rawQuery, l.set)
	return l, err
}

func (l *listing) set(name, text string) (err error) {
	switch name {
	case "metadata":
		if l.metadata, err = parseMetadata(text); err != nil {
			return errors.New("must be a query string, such as user=ann&app=chat")
		}
	case "state":
		l.states = slices.Compact(slices.Sorted(strings.SplitSeq(text, ",")))
		if slices.ContainsFunc(l.states, func(s string) bool { return s != stateRunning && s != statePaused }) {
			return errors.New("must be running or paused")
		}
	case "startedAfter":
		if l.startedAfter, err = time.Parse(time.RFC3339, text); err != nil {
			return errors.New("must be a time, such as 2026-01-31T12:00:00Z")
		}
	case "order":
		if l.ascending = text == "asc"; !l.ascending && text != "desc" {
			return errors.New("must be asc or desc")
		}
	case "limit":
		l.limit, err = e2b.ParseLimit(text)
	case "template":
		l.template = text
	case "nextToken":
		l.after = text
	default:
		return errors.New("is not supported")
	}
	return err
}

// parseMetadata parses a query string whose keys and values are percent-encoded once more.
func parseMetadata(text string) (map[string]string, error) {
	pairs, err := url.ParseQuery(text)
	metadata := make(map[string]string)
	for key := range pairs {
		name, badName := url.PathUnescape(key)
		value, badValue := url.PathUnescape(pairs.Get(key))
		metadata[name], err = value, cmp.Or(err, badName, badValue)
	}
	return metadata, err
}

// position returns a sort key that orders sandboxes by start time.
func position(s Sandbox) string { return fmt.Sprintf("%020d-%s", s.StartedAt.UnixNano(), s.ID) }

// compare compares two positions in the order of the list.
func (l *listing) compare(a, b string) int {
	if l.ascending {
		return cmp.Compare(a, b)
	}
	return cmp.Compare(b, a)
}

func (l *listing) excludes(s Sandbox) bool {
	for name, want := range l.metadata {
		if got, ok := s.Metadata[name]; !ok || got != want {
			return true
		}
	}
	return !slices.Contains(l.states, s.State) || l.template != "" && l.template != s.Template || s.StartedAt.Before(l.startedAfter) ||
		l.after != "" && l.compare(position(s), l.after) <= 0
}

func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	q, err := parseListing(r.URL.RawQuery)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	oldest := r.URL.Path == "/sandboxes" // this form of the call has neither pages nor paused sandboxes
	if oldest {
		q.states = []string{stateRunning}
	}
	all := []Sandbox{}
	for t := range h.State.Snapshot().Unfinished() {
		if t.Owner == r.Caller.Owner && t.Spec.Idle && t.Spec.Labels[task.BuildLabel] == "" && (t.State == task.Running || t.Saved != nil) && !t.Ending() {
			all = append(all, h.describe(r, t))
		}
	}
	all = slices.DeleteFunc(all, q.excludes)
	slices.SortFunc(all, func(a, b Sandbox) int { return q.compare(position(a), position(b)) })
	if len(all) > q.limit && !oldest {
		all = all[:q.limit]
		w.Header().Set("X-Next-Token", position(all[q.limit-1]))
	}
	return route.WriteJSON(w, http.StatusOK, all)
}
