package batch

import (
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestRefusedHostsOfAllItemsAreSummedUp(t *testing.T) {
	for code := range 2 {
		var results []api.BatchResult
		for i, host := range []string{"a.test", "b--image.test", "a.test"} {
			r := exited(i, code, "", "")
			r.RefusedHosts = []api.RefusedHost{{Host: host, Reason: api.RefusedNotListed}}
			results = append(results, r)
		}
		stdout, stderr, status := newService(t, 3, results...).run("", "results", "--json", id)
		if status != code || strings.Count(stdout, `"refused_hosts"`) != 3 || strings.Contains(stderr, "batch retry") ||
			!strings.Contains(stderr, "adding --allow-host a.test --allow-host b--image.test in a new `ecsctl batch run`") {
			t.Errorf("exit code %d: got %d, %s%s", code, status, stdout, stderr)
		}
	}
}
