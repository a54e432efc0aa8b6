//go:build full

package e2b

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

func TestSandboxesReachOnlyWhatTheirRulesAllow(t *testing.T) {
	install(t)
	in := internet.New(t)
	in.Mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, strings.Join(r.Header.Values("X-Token"), ","))
	})
	c := harness.Own(t, "--agents", "1", "--agent-cpus", "4")
	c.ReconfigureAgents(t, in.AgentSettings())
	setEverywhere(t, c, "e2b_image="+harness.Busybox, "e2b_memory=64MiB", "e2b_cpu_reservation=0.25")
	if err := images.EnsureWeb(t.Context(), harness.Engine); err != nil {
		t.Fatal(err)
	}
	runTests(t, c, "e2b-new", "secrets", images.Web)

	setEverywhere(t, c, "e2b_host_lists=true")
	key := harness.DecodeJSON[api.Key](t, []byte(ecsctlSays(t, c, true, "", "keys", "create", "--hosts", internet.Site, "--json")))
	for _, sdk := range []string{"e2b-old", "e2b-new"} {
		runTests(t, c, sdk, "network", in.Subnet.String(), in.OtherAddr.String(), key.ID+":"+key.Secret)
	}
	if seen := slices.Concat(in.Queries.Take(), in.Requests.Take()); strings.Contains(strings.Join(seen, " "), internet.Neighbour) {
		t.Errorf("a refused name has left its sandbox: %q", seen)
	}
}
