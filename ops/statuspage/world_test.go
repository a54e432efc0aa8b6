package statuspage

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/proto/api"
	pagefake "ecs/test/fake/statuspage"
)

// world has a fake of each service, and control nodes that only know who leads.
type world struct {
	*pagefake.Net
	pingdom *pagefake.Pingdom
	cachet  *pagefake.Cachet
	zone    string       // the setting cachet.timezone
	leader  atomic.Value // the name of a control node: c1 or c2

	mu   sync.Mutex
	said []string
}

// eachRelease runs a test in simulated time for each release of Cachet that behaves differently.
func eachRelease(t *testing.T, test func(*testing.T, *world)) {
	t.Helper()
	for _, r := range []struct {
		name    string
		version int
		early   bool
	}{{"2.3", 2, true}, {"2.4", 2, false}, {"3 of June 2026", 3, true}, {"3", 3, false}} {
		t.Run(r.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(r.version)
				w.cachet.Early = r.early
				test(t, w)
			})
		})
	}
}

func newWorld(version int) *world {
	w := &world{pingdom: &pagefake.Pingdom{Token: "pt"}, cachet: &pagefake.Cachet{Version: version, Token: "ct"}}
	w.leader.Store("c1")
	w.Net = pagefake.NewNet(map[string]http.Handler{"api.pingdom.com": w.pingdom, "status.test": w.cachet, "c1": w.control("c1"), "c2": w.control("c2")})
	return w
}

func (w *world) control(name string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v2/cluster", func(rw http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(rw).Encode(api.Cluster{Node: name, Leader: w.leader.Load().(string)})
	})
	mux.HandleFunc("POST /v2/tasks", func(rw http.ResponseWriter, r *http.Request) {
		time.Sleep(300 * time.Millisecond)
		code := 0
		rw.WriteHeader(http.StatusCreated)
		_ = json.NewEncoder(rw).Encode(api.Task{ID: "t", State: api.StateFinished, Outcome: api.OutcomeExited, ExitCode: &code})
	})
	return mux
}

// settings returns what an operator writes.
func (w *world) settings(t *testing.T) *Settings {
	t.Helper()
	s, err := parse(fmt.Appendf(nil, `
pingdom: {token: pt}
cachet: {url: https://status.test, version: %d, token: ct, timezone: %q}
service: {url: https://ecs.test, key: k, secret: s}`, w.cachet.Version, w.zone))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// measureFrom makes Pingdom test the cluster from now on, at a fixed second, and show each
// result a minute later.
func (w *world) measureFrom(s *Settings, began time.Time) {
	for _, c := range s.watches() {
		every := time.Duration(c.minutes) * time.Minute
		w.pingdom.SetResults(c.check, func(from, to time.Time) []pagefake.Result {
			var all []pagefake.Result
			for at := began.Truncate(every).Add(every + 17*time.Second); !at.After(to) && time.Since(at) > time.Minute; at = at.Add(every) {
				if !at.Before(from) {
					all = append(all, pagefake.Result{Time: at.Unix(), Status: "up", ResponseTime: 100})
				}
			}
			return all
		})
	}
}

func (w *world) say(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.said = append(w.said, text)
}

// heard returns what was said so far, and forgets it.
func (w *world) heard() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := strings.Join(w.said, "\n")
	w.said = nil
	return text
}
