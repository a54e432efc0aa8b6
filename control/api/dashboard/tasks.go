package dashboard

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/internal/access"
	"ecs/proto/api"
)

const (
	// perPage is how many rows one page of a list has.
	perPage = 50
	// maxRequests limits the API calls that fill one page of the dashboard. The API may return short or empty pages.
	maxRequests = 10
	// allOwners is the owner in requests for the tasks of all keys.
	allOwners = "*"
	// formTime is the format of the times in a form, which are in UTC.
	formTime = "2006-01-02T15:04"
)

// choice is a link among several, of which one leads to the current page.
type choice struct {
	Text, URL string
	Chosen    bool
}

// pager has the links to other pages of a list. Each is empty if there is no such page.
type pager struct{ First, Next string }

// query returns the named parameters of the request, without empty and repeated values.
func (t *request) query(names ...string) url.Values {
	asked, q := t.r.URL.Query(), url.Values{}
	for _, name := range names {
		for _, value := range asked[name] {
			if value = strings.TrimSpace(value); value != "" && !slices.Contains(q[name], value) {
				q.Add(name, value)
			}
		}
	}
	return q
}

// with returns the address of the current page with the query q, after changes to it.
func (t *request) with(q, changes url.Values) string {
	q = maps.Clone(q)
	maps.Copy(q, changes)
	return (&url.URL{Path: t.r.URL.Path, RawQuery: q.Encode()}).String()
}

func (t *request) pager(q url.Values, next string) (p pager) {
	if q.Has("cursor") {
		p.First = t.with(q, url.Values{"cursor": nil})
	}
	if next != "" {
		p.Next = t.with(q, url.Values{"cursor": {next}})
	}
	return p
}

// pageOf returns the page that the query q asks for, of a list that the API returns as a whole.
func pageOf[T any](t *request, q url.Values, rows []T) ([]T, pager) {
	skipped, _ := strconv.Atoi(q.Get("cursor")) // 0 on the first page
	skipped = min(max(0, skipped), len(rows))
	if rows = rows[skipped:]; len(rows) <= perPage {
		return rows, t.pager(q, "")
	}
	return rows[:perPage], t.pager(q, strconv.Itoa(skipped+perPage))
}

// owned returns a copy of q for the API. Operators see what belongs to all keys, unless they select one.
func (t *request) owned(q url.Values) url.Values {
	q = maps.Clone(q)
	if !q.Has("owner") && t.operates() {
		q.Set("owner", allOwners)
	}
	return q
}

// taskList is one page of tasks. The pages of nodes and batches have one, too.
type taskList struct {
	Filter   url.Values // as the visitor has chosen it
	Tabs     []choice
	Tasks    []taskRow
	Pager    pager
	Clear    string // URL of the list without a filter, empty if there is no filter
	Operates bool
}

var taskTabs = []struct {
	text          string
	state, failed []string
}{
	{text: "All"},
	{text: "Waiting", state: []string{api.StatePending}},
	{text: "Running", state: []string{api.StateAssigned, api.StateRunning}},
	{text: "Paused", state: []string{api.StatePaused}},
	{text: "Finished", state: []string{api.StateFinished}},
	{text: "Failed", failed: []string{"true"}},
}

// taskQuery translates the visitor's filter for the API.
func (t *request) taskQuery(f url.Values) (url.Values, error) {
	q := t.owned(f)
	if f.Has("team") {
		if f.Has("owner") {
			return nil, &api.Problem{Status: http.StatusBadRequest, Title: "Two owners", Code: api.CodeBadRequest,
				Detail: "the filter has both a team and a key; go back, and clear one of the two"}
		}
		q.Del("team")
		q.Set("owner", access.TeamOwner(f.Get("team")))
	}
	for _, name := range []string{"since", "until"} {
		if at, err := time.Parse(formTime, f.Get(name)); err == nil { // the API judges any other text
			q.Set(name, at.Format(time.RFC3339))
		}
	}
	return q, nil
}

// listTasks returns the tasks that match both the visitor's filter and the page's own.
func listTasks(t *request, own url.Values) (*taskList, error) {
	f := t.query("state", "failed", "label", "image", "node", "batch", "owner", "team", "since", "until", "cursor")
	if team, ok := access.TeamOf(f.Get("owner")); ok && !f.Has("team") {
		f.Del("owner")
		f.Set("team", team)
	}
	v := &taskList{Filter: f, Operates: t.operates()}
	q, err := t.taskQuery(f)
	if err != nil {
		return nil, err
	}
	maps.Copy(q, own)
	for range maxRequests {
		var list api.TaskList
		q.Set("limit", strconv.Itoa(perPage-len(v.Tasks)))
		if err := t.v.Ask("/v2/tasks?"+q.Encode(), &list); err != nil {
			return nil, err
		}
		if q.Has("state") && !strings.Contains(strings.Join(q["state"], ","), api.StatePaused) { // for the API, paused tasks are pending too
			list.Tasks = slices.DeleteFunc(list.Tasks, func(k api.Task) bool { return k.Paused != nil })
		}
		v.Tasks = append(v.Tasks, t.rows(list.Tasks)...)
		if q.Set("cursor", list.Next); list.Next == "" || len(v.Tasks) == perPage {
			break
		}
	}
	for i := range v.Tasks {
		v.Tasks[i].showNode(q.Get("node"))
	}
	v.Pager = t.pager(f, q.Get("cursor"))
	for _, tab := range taskTabs {
		v.Tabs = append(v.Tabs, choice{tab.text, t.with(f, url.Values{"state": tab.state, "failed": tab.failed, "cursor": nil}),
			slices.Equal(f["state"], tab.state) && slices.Equal(f["failed"], tab.failed)})
	}
	if len(f) > 0 {
		v.Clear = t.r.URL.EscapedPath()
	}
	return v, nil
}

func tasksPage(t *request) error {
	v, err := listTasks(t, nil)
	if err != nil {
		return err
	}
	return t.renderLive("tasks", page{Title: "Tasks", Nav: "tasks", Data: v})
}
