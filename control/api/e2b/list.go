package e2b

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/internal/task"
)

// maxPage is how many sandboxes one page of a list has at most.
const maxPage = 100

// listing is the query of a list.
type listing struct {
	metadata     map[string]string
	template     string
	startedAfter time.Time
	onlyPaused   bool
	ascending    bool
	limit        int
	after        string // the position of the last sandbox on the previous page
}

func parseListing(rawQuery string) (listing, error) {
	l := listing{limit: maxPage}
	q, err := url.ParseQuery(rawQuery)
	if err != nil {
		return l, invalid("the query string cannot be read: %v", err)
	}
	for name, values := range q {
		if err := l.set(name, strings.Join(values, ",")); err != nil {
			return l, invalid("the parameter %.64s %v", name, err)
		}
	}
	return l, nil
}

func (l *listing) set(name, text string) (err error) {
	switch name {
	case "metadata":
		if l.metadata, err = parseMetadata(text); err != nil {
			return errors.New("must be a query string, such as user=ann&app=chat")
		}
	case "state":
		states := strings.Split(text, ",")
		if slices.ContainsFunc(states, func(s string) bool { return s != "running" && s != "paused" }) {
			return errors.New("must be running or paused")
		}
		l.onlyPaused = !slices.Contains(states, "running")
	case "startedAfter":
		if l.startedAfter, err = time.Parse(time.RFC3339, text); err != nil {
			return errors.New("must be a time, such as 2026-01-31T12:00:00Z")
		}
	case "order":
		if l.ascending = text == "asc"; !l.ascending && text != "desc" {
			return errors.New("must be asc or desc")
		}
	case "limit":
		if l.limit, err = strconv.Atoi(text); err != nil || l.limit < 1 || l.limit > maxPage {
			return fmt.Errorf("must be a number between 1 and %d", maxPage)
		}
	case "template":
		l.template = text
	case "nextToken":
		l.after = text
	default:
		return errors.New("is not supported")
	}
	return nil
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

// position is a text by which sandboxes are sorted in the order of their starts.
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
	return l.onlyPaused || l.template != "" && l.template != s.Template || s.StartedAt.Before(l.startedAfter) ||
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
	all := []Sandbox{}
	for t := range h.State.Snapshot().Live() {
		if t.Owner == r.Caller.Owner && t.Spec.Idle && !isBuild(t) && t.State == task.Running && !t.Ending() {
			all = append(all, h.describe(r, t))
		}
	}
	all = slices.DeleteFunc(all, q.excludes)
	slices.SortFunc(all, func(a, b Sandbox) int { return q.compare(position(a), position(b)) })
	if len(all) > q.limit && r.URL.Path != "/sandboxes" { // the oldest form of the call has no pages
		all = all[:q.limit]
		w.Header().Set("X-Next-Token", position(all[q.limit-1]))
	}
	return route.WriteJSON(w, http.StatusOK, all)
}
