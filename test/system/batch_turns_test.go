//go:build full

package system

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/store"
	harness "ecs/test/harness/cluster"
)

// TestItemsThatWaitForTheirTurnsLeaveTheNodeToAnotherTeam has a node with room for two tasks. Two items wait for their
// file there, which the store holds back until the batch has been paused or slowed, and they have left.
func TestItemsThatWaitForTheirTurnsLeaveTheNodeToAnotherTeam(t *testing.T) {
	t.Parallel()
	own, server := harness.OwnWithStore(t, "--controls", "1", "--agents", "1", "--agent-cpus", "2")
	r := &pageReader{cluster: &cluster{own}, dir: t.TempDir()}
	client, other := own.Client(t), r.cluster.secondKey(t)
	r.save(t, "large", strings.Repeat("x", 8<<20))
	for _, change := range []api.BatchUpdate{{Paused: new(true)}, {Rate: new(1.0 / 3600)}} {
		r.check(t, "ecsctl nodes drain a1 >/dev/null 2>&1", "")
		id, err := r.cluster.shell(r.dir)(t.Context(), "", `seq 4 | ecsctl batch run --detach --name paced --rate 100 `+
			`--at-most-once --cpus 1 --file large:/large `+harness.Busybox+` sh -c 'wc -c </large' sh 2>/dev/null`)
		if id = strings.TrimSpace(id); err != nil {
			t.Fatal(id, err)
		}
		server.Set(store.Hanging)
		r.check(t, "ecsctl nodes undrain a1 >/dev/null 2>&1", "")
		harness.Within(t, time.Minute, "items fill the node", func() bool {
			b, err := client.Batch(t.Context(), id, 0)
			return err == nil && b.Counts.Running == 2
		})
		if _, err := client.UpdateBatch(t.Context(), id, change); err != nil {
			t.Fatal(err)
		}
		harness.Within(t, 20*time.Second, "an item has left the node without its file", func() bool {
			b, err := client.Batch(t.Context(), id, 0)
			return err == nil && b.Counts.Running < 2
		})
		server.Set(store.Working)
		out, said, _ := other.Ecsctl("run", "--cpus", "2", "--queue-timeout", "30s", harness.Busybox, "echo", "ran")
		if out != "ran\n" {
			t.Errorf("the other team's task has printed %q, and ecsctl %q", out, said)
		}
		r.check(t, "for i in 0 1; do ecsctl tasks show "+id+"-00000$i; done | grep -o ' returned ' | uniq", " returned \n")
		if _, err := client.UpdateBatch(t.Context(), id, api.BatchUpdate{Paused: new(false), Rate: new(100.0)}); err != nil {
			t.Fatal(err)
		}
		r.check(t, "ecsctl batch results "+id+" 2>/dev/null", strings.Repeat("8388608\n", 4))
	}
}
