package api_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/test/fake/apitest"
)

// Sessions and upload URLs expire within hours, so test/compat/released cannot try them as it does the other tokens.
// Release e2a493a2 has issued these for the same key at the same time.
func TestShortLivedTokensKeepTheBytesOfTheLastRelease(t *testing.T) {
	const (
		cookie = "ecs_session=YW5u.trp680.GcimjVHSTmqtDRWZdQf-t9hb5aWnyw1y8k3bw28d7FQ"
		upload = "YW5u.9x1wzakAA_udP5fFjHq0YKSdsQ9p8hY80MNdgrGIRws"
	)
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		apitest.KeepingFiles(new(storetest.Memory))(c)
		c.Now = func() time.Time { return time.Unix(1_800_000_000, 0) }
	}, access.Key{ID: "ann"})
	w.Apply(state.Found{Cluster: "c"})

	if got := w.Browser().Do("POST", "/ui/sign-in", "key=ann&secret=secret").Header.Get("Set-Cookie"); !strings.HasPrefix(got, cookie+";") {
		t.Errorf("got the cookie %s, want %s", got, cookie)
	}
	w.Shows(w.Browser().Do("GET", "/ui/tasks", "", "Cookie", cookie), 200, "ann")

	var offer struct{ URL string }
	err := json.Unmarshal(w.Want(201, "", "GET", "/templates/a/files/"+strings.Repeat("a", 64), "", apitest.E2BKey("ann")...), &offer)
	if err != nil || !strings.HasSuffix(offer.URL, "&signature="+upload) {
		t.Errorf("got the URL %s and %v, want the signature %s", offer.URL, err, upload)
	}
	w.Want(422, "not a tar", "PUT", strings.TrimPrefix(offer.URL, w.URL), "nonsense")
}
