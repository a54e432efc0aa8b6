package batch

import (
	"slices"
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
		if status != code || strings.Count(stdout, `"refused_hosts"`) != 3 || strings.Contains(stderr, "batch retry") != (code != 0) ||
			!strings.Contains(stderr, "adding --allow-host a.test --allow-host b--image.test\n") {
			t.Errorf("exit code %d: got %d, %s%s", code, status, stdout, stderr)
		}
	}
}

func TestARetryIsOfferedWithTheHostsThatFailedItemsLack(t *testing.T) {
	succeeded, failed := exited(0, 0, "", ""), exited(1, 1, "", "")
	succeeded.RefusedHosts = []api.RefusedHost{{Host: "needless.test", Reason: api.RefusedNotListed}}
	failed.RefusedHosts = []api.RefusedHost{{Host: "b.test", Reason: api.RefusedNotListed}, {Host: "private.test", Reason: api.RefusedDeniedAddress}}
	for entries, want := range map[int]string{1: "ecsctl batch retry --allow-host '*.a.test,b.test' " + id, 100: "the whole new list"} {
		s := newService(t, 2, succeeded, failed)
		s.amend = func(b *api.Batch) { b.Spec.AllowHosts = slices.Repeat([]string{"*.a.test"}, entries) }
		_, stderr, _ := s.run("", "results", id)
		mentions(t, stderr, want)
	}
}
