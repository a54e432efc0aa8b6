//go:build full

package ports

import (
	"fmt"
	"strings"
	"testing"

	"ecs/test/harness/browser"
	harness "ecs/test/harness/cluster"
)

// checkECSIsOutOfReach lets the hostile page try to read a task and to stop it. The browser has the dashboard's session, and it
// also remembers the key for the API, as it does after its user has answered a prompt for a password.
func (s *stage) checkECSIsOutOfReach(t *testing.T, b *browser.Tab, hostile sandbox) {
	own := b.Another(t)
	own.Open(s.withKey(s.endpoint) + "/v2/tasks")
	own.Open(s.endpoint + "/ui/")
	tunnel := fmt.Sprint(s.endpoint, "/v2/tasks/", hostile.ID(), "/ports/", serverPort)
	if !holds(own, "new Promise((onopen, onerror) => Object.assign(new WebSocket(%q), {onopen, onerror}))", tunnel) {
		t.Error("a page of ECS cannot open a WebSocket of the API")
	}
	if holds(visit(b.Another(t), hostile.URL), "bySocket(%q)", tunnel) {
		t.Error("the hostile page has opened a WebSocket of the API")
	}
	for _, part := range []struct{ name, tasks, stop string }{{"dashboard", "/ui/tasks/", "/stop"}, {"API", "/v2/tasks/", "/cancel"}} {
		box := s.serve(t)
		task := part.tasks + box.ID()
		stopped := func() bool {
			now, err := s.user.Get(t.Context(), box.ID())
			must(t, err)
			return now.State != "running" || now.Stopping != ""
		}
		// The controls come first and last: a page of ECS itself can read the task, and stop it.
		if !holds(own, "fetch(%q).then((r) => r.text()).then((text) => text.includes('server.mjs'))", task) {
			t.Errorf("%s: the browser is not signed in", part.name)
		}
		page := visit(b.Another(t), hostile.URL)
		s.tryToRead(t, page, task)

		stop := s.endpoint + task + part.stop
		holds(page, "byPost(%q)", task+part.stop) // the same listener serves the page's own host
		holds(page, "byPost(%q)", stop)
		holds(page, "byFetch(%q, {method: 'POST'})", stop)
		holds(page, "byPost('/?Location=%s')", stop)
		leave(page, "submit(%q)", stop)
		if stopped() {
			t.Errorf("%s: the hostile page has stopped a task", part.name)
		}
		holds(own, "fetch(%q, {method: 'POST'})", stop)
		harness.Within(t, patience, "a page of ECS stops the task", stopped)
	}
}

func (s *stage) tryToRead(t *testing.T, page *browser.Tab, path string) {
	address := s.endpoint + path
	if !holds(page, "fetch(%q).then((r) => r.text()).then((text) => text.includes('<h1>content'))", path) {
		t.Errorf("%s at the sandbox's host was not answered by the sandbox", path)
	}
	for _, way := range []string{"byFetch", "byCache", "byScript", "byImage"} {
		if holds(page, "%s(%q)", way, address) {
			t.Errorf("the hostile page has loaded %s %s", path, way)
		}
	}
	if strings.HasPrefix(path, "/ui/") {
		holds(page, "byFrame(%q)", address)
		harness.Within(t, patience, "the browser refuses to show the dashboard in a frame", func() bool {
			return strings.Contains(strings.Join(page.Complaints(), "\n"), "frame-ancestors")
		})
	}
	page.Popup(address)
	if holds(page, "relaxDomain().then(readsPopup)") {
		t.Errorf("the hostile page has read %s in a window", path)
	}
}
