package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ecs/control/api/limit"
	"ecs/internal/access"
	"ecs/proto/api"
)

func TestLogsAreSearchedForTheCallerAloneUnlessItOperates(t *testing.T) {
	w := newWorld(t)
	w.logs = LogsFound{Lines: [][]byte{[]byte(`{"time":"2026-01-02T03:04:05.6Z","level":"INFO","msg":"m","cid":"c-1","node":"n","attempt":2}`)},
		Cut: true, Asked: 4, Silent: []Silent{{Node: "a9", Role: "agent", Detail: "no route"}}}
	a := w.do(http.MethodGet, "/v2/logs?cid=c-1&limit=7", "")
	list := decodeAs[api.LogList](t, a)
	if len(list.Lines) != 1 || !strings.Contains(string(list.Lines[0]), `"attempt":2`) || !list.Truncated || list.Asked != 4 ||
		len(list.Silent) != 1 || list.Silent[0] != (api.SilentNode{Node: "a9", Role: "agent", Detail: "no route"}) {
		t.Errorf("got %s", a.body)
	}
	if want := (LogSearch{CID: "c-1", Owner: alice, Lines: 7}); w.search != want {
		t.Errorf("got search %+v, want %+v", w.search, want)
	}
	w.logs = LogsFound{}
	if got := w.do(http.MethodGet, "/v2/logs?cid=c-2", "", "Authorization", basic(bob, "b-secret")); got.status != 200 || w.search.Owner != bob || w.search.Lines != api.DefaultLogLines {
		t.Errorf("got %d %s with search %+v, want an empty list for bob", got.status, got.body, w.search)
	}
	for _, operator := range []string{olga, root} {
		if got := w.do(http.MethodGet, "/v2/logs?cid=c-2", "", "Authorization", basic(operator, operator[:1]+"-secret")); got.status != 200 || w.search.Owner != "" {
			t.Errorf("got %d %s with search %+v, want the lines of all keys for %s", got.status, got.body, w.search, operator)
		}
	}
	for _, bad := range []string{"", "?cid=", "?cid=a%22b", "?cid=c&limit=0", "?cid=c&limit=5001", "?cid=c&limit=x", "?cid=c&cid=d", "?cid=c&since=1h"} {
		w.problem(w.do(http.MethodGet, "/v2/logs"+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

// Each search asks every node, so a key may have one at a time, and an owner a few.
func TestOneTeamsLogSearchesLeaveRoomForOthers(t *testing.T) {
	const path = "/v2/logs?cid=c"
	w, key := keyWorld(t)
	var searching []string
	var leave func()
	for i := range limit.MaxSearches {
		var status int
		searching = key(access.Key{ID: fmt.Sprint("key", i), Team: "a"})
		if status, leave = w.stall(path, searching); status != http.StatusOK {
			t.Fatalf("search %d got %d", i, status)
		}
	}
	colleague := key(access.Key{ID: "ben", Team: "a"})
	w.excess(w.do(http.MethodGet, path, "", searching...), api.CodeRateLimited, "logs_concurrency")
	w.problem(w.do(http.MethodGet, path, "", colleague...), http.StatusServiceUnavailable, api.CodeBusy)
	status, leaveToo := w.stall(path, key(access.Key{ID: "other"}))
	if status != http.StatusOK {
		t.Errorf("another owner got %d", status)
	}
	leave()
	leaveToo()
	if a := w.do(http.MethodGet, path, "", colleague...); a.status != http.StatusOK {
		t.Errorf("got %d after a search had ended", a.status)
	}
}
