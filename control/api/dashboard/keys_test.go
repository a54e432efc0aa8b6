package dashboard_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

func TestAnAdminFindsTeamsAndKeysAmongAThousand(t *testing.T) {
	w := apitest.NewWorld(t)
	put := func(k access.Key) {
		k.Role, k.Hash = access.Run, "hash"
		w.Apply(state.PutKey{Key: k})
	}
	for i := range 996 {
		put(access.Key{ID: fmt.Sprint("k", i), Team: fmt.Sprintf("team-%03d", i/3)})
	}
	put(access.Key{ID: "left", Name: "ada", Team: "data"})
	put(access.Key{ID: "bob", Name: "<b>bob", Team: "data"})
	put(access.Key{ID: "old", Team: "data", Expiry: access.Expiry{ExpiresAt: time.Date(2020, 2, 3, 0, 0, 0, 0, time.UTC)}})
	put(access.Key{ID: "alone", Ceilings: access.Ceilings{Running: 7}})
	w.Apply(state.RevokeKey{ID: "left", By: "bob"})
	w.Apply(state.RotateKey{ID: "bob", Hash: "new", Overlap: time.Hour, By: "alone"})
	w.Apply(state.NoteKeyUse{IDs: []string{"bob"}})
	w.SetCeilings("bob", access.Ceilings{MilliCPU: 2000, Hosts: []string{}}, access.FieldCPU, access.FieldHosts)

	admin := w.SignedIn(apitest.Root)
	first := admin.Get("/ui/keys")
	w.Shows(first, http.StatusOK, "Keys <small>1,000", "Team data", "max_cpu 2<", "hosts none<", "by &lt;b&gt;bob (bob)",
		"2020-02-03 00:00:00", `"time">`+time.Now().UTC().Format(time.DateOnly), "The old secret works until", "cursor=50")
	if rows := strings.Count(string(first.Body), `scope="row"`); rows != 50 {
		t.Errorf("the first page has %d keys", rows)
	}
	w.Shows(admin.Get("/ui/keys?cursor=950"), http.StatusOK, "Without a team", "max_running 7<")
	w.Shows(admin.Get("/ui/keys?state=expired"), http.StatusOK, "Keys <small>1<", "<code>old<")
	w.Shows(admin.Get("/ui/keys?state=valid&find=DATA"), http.StatusOK, "Keys <small>1<", "<code>bob<")

	operator := w.SignedIn(apitest.Olga)
	w.Shows(operator.Get("/ui/keys"), http.StatusForbidden, "needs the role admin")
	if strings.Contains(string(operator.Get("/ui/").Body), "/ui/keys") {
		t.Error("an operator is offered the page")
	}
}
