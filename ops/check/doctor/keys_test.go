package doctor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestExpiriesThatStopSomethingAreReported(t *testing.T) {
	now := time.Now()
	days := func(n int) time.Time { return now.AddDate(0, 0, n) }
	key := func(role string, created, expires, used int) api.Key {
		return api.Key{Name: "it", Role: role, CreatedAt: days(created), ExpiresAt: days(expires), LastUsed: days(used).Format(time.DateOnly)}
	}
	revoked := key("run", -80, 3, 0)
	revoked.RevokedAt = now
	for name, c := range map[string]struct {
		keys     []api.Key
		schedule api.Schedule
		maxLife  string
		warns    string
	}{
		"in use":           {keys: []api.Key{key("run", -80, 3, -20)}, warns: "used recently expire: it (expires"},
		"expired in use":   {keys: []api.Key{key("run", -80, -1, -2)}, warns: "it (expired"},
		"far away":         {keys: []api.Key{key("run", -80, 20, 0)}},
		"unused":           {keys: []api.Key{key("run", -80, 3, -60)}},
		"short by design":  {keys: []api.Key{key("run", -1, 1, 0)}},
		"revoked":          {keys: []api.Key{revoked}},
		"last admin":       {keys: []api.Key{key("admin", -1, 1, -60)}, warns: "all admin keys expire"},
		"another admin":    {keys: []api.Key{key("admin", -1, 1, -60), {Role: "admin"}}},
		"schedule":         {schedule: api.Schedule{Name: "prices", Owner: "k", KeyExpiresAt: days(3)}, warns: "prices (key k, expires"},
		"paused schedule":  {schedule: api.Schedule{KeyExpiresAt: days(3), Paused: true}},
		"older than limit": {keys: []api.Key{{Name: "first"}}, maxLife: "2160h0m0s", warns: "first (never expires)"},
	} {
		answers := map[string]any{
			"/v2/keys":             api.KeyList{Keys: c.keys},
			"/v2/schedules":        api.ScheduleList{Schedules: []api.Schedule{c.schedule}},
			"/v2/cluster/settings": api.ClusterSettings{Settings: []api.ClusterSetting{{Name: "max_key_life", Value: c.maxLife}}},
		}
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = json.NewEncoder(w).Encode(answers[r.URL.Path])
		}))
		client, err := api.New([]string{s.URL}, "k", "s")
		if err != nil {
			t.Fatal(err)
		}
		got := keyExpiries(t.Context(), client, now)
		if len(got) != 1 || (got[0].Severity == Warning) != (c.warns != "") || !strings.Contains(fmt.Sprint(got), c.warns) {
			t.Errorf("%s: got %+v, want the warning %q", name, got, c.warns)
		}
		client.Close()
		s.Close()
	}
}

func TestARefusedKeyIsNotTakenForALostLeader(t *testing.T) {
	for status, code := range map[int]api.Code{401: api.CodeUnauthorized, 403: api.CodeForbidden} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", api.ProblemType)
			w.WriteHeader(status)
			_ = json.NewEncoder(w).Encode(api.Problem{Status: status, Code: code})
		}))
		client, err := api.New([]string{s.URL}, "k", "s")
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Cluster(client, Visitor{})[0].run(t.Context())); !strings.Contains(got, "role operate") {
			t.Errorf("%s: got %s, want advice about the key", code, got)
		}
		client.Close()
		s.Close()
	}
}
