package logs_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ecs/control/limit"
	"ecs/control/relay"
	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestLogsAreSearchedForTheCallerAloneUnlessItOperates(t *testing.T) {
	w := apitest.NewWorld(t)
	w.FoundLogs = api.LogList{Lines: []json.RawMessage{[]byte(`{"time":"2026-01-02T03:04:05.6Z","level":"INFO","msg":"m","cid":"c-1","node":"n","attempt":2}`)},
		Truncated: true, Asked: 4, Silent: []api.SilentNode{{Node: "a9", Role: "agent", Detail: "no route"}}}
	a := w.Do(http.MethodGet, "/v2/logs?cid=c-1&limit=7", "")
	list := apitest.DecodeAs[api.LogList](t, a)
	if len(list.Lines) != 1 || !strings.Contains(string(list.Lines[0]), `"attempt":2`) || !list.Truncated || list.Asked != 4 ||
		len(list.Silent) != 1 || list.Silent[0] != (api.SilentNode{Node: "a9", Role: "agent", Detail: "no route"}) {
		t.Errorf("got %s", a.Body)
	}
	if want := (relay.LogSearch{CID: "c-1", Owner: apitest.Alice, Lines: 7}); w.Search != want {
		t.Errorf("got search %+v, want %+v", w.Search, want)
	}
	w.FoundLogs = api.LogList{}
	if got := w.Do(http.MethodGet, "/v2/logs?cid=c-2", "", "Authorization", apitest.Basic(apitest.Bob, "b-secret")); got.Status != 200 || w.Search.Owner != apitest.Bob || w.Search.Lines != api.DefaultLogLines {
		t.Errorf("got %d %s with search %+v, want an empty list for bob", got.Status, got.Body, w.Search)
	}
	for _, operator := range []string{apitest.Olga, apitest.Root} {
		if got := w.Do(http.MethodGet, "/v2/logs?cid=c-2", "", "Authorization", apitest.Basic(operator, operator[:1]+"-secret")); got.Status != 200 || w.Search.Owner != "" {
			t.Errorf("got %d %s with search %+v, want the lines of all keys for %s", got.Status, got.Body, w.Search, operator)
		}
	}
	for _, bad := range []string{"", "?cid=", "?cid=a%22b", "?cid=c&limit=0", "?cid=c&limit=5001", "?cid=c&limit=x", "?cid=c&cid=d", "?cid=c&since=1h"} {
		w.Problem(w.Do(http.MethodGet, "/v2/logs"+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

// Each search asks every node, so a key may have one at a time, and an owner a few.
func TestOneTeamsLogSearchesLeaveRoomForOthers(t *testing.T) {
	const path = "/v2/logs?cid=c"
	w, key := apitest.KeyWorld(t)
	var searching []string
	var leave func()
	for i := range limit.MaxSearches {
		var status int
		searching = key(access.Key{ID: fmt.Sprint("key", i), Team: "a"})
		if status, leave = w.Stall(path, searching); status != http.StatusOK {
			t.Fatalf("search %d got %d", i, status)
		}
	}
	colleague := key(access.Key{ID: "ben", Team: "a"})
	w.Excess(w.Do(http.MethodGet, path, "", searching...), api.CodeRateLimited, "logs_concurrency")
	w.Problem(w.Do(http.MethodGet, path, "", colleague...), http.StatusServiceUnavailable, api.CodeBusy)
	status, leaveToo := w.Stall(path, key(access.Key{ID: "other"}))
	if status != http.StatusOK {
		t.Errorf("another owner got %d", status)
	}
	leave()
	leaveToo()
	if a := w.Do(http.MethodGet, path, "", colleague...); a.Status != http.StatusOK {
		t.Errorf("got %d after a search had ended", a.Status)
	}
}
