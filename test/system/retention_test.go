//go:build full

package system

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestAResultStaysForItsRetention(t *testing.T) {
	t.Parallel()
	admin := ownCluster(t, "--controls", "1", "--agents", "1")
	ann, mate := admin.as(t, api.KeyRequest{Name: "ann", Team: "one"}), admin.as(t, api.KeyRequest{Name: "mate", Team: "one"})
	const detach, run = "run --detach " + harness.Busybox + " echo kept", "run " + harness.Busybox + " true"

	t.Run("many batches of a team-mate", func(t *testing.T) {
		m := newMachine(t)
		m.must("echo kept >" + m.in("items"))
		batch := ann.prints(t, "batch", "run", "--detach", "--retention", "7d", "--input", m.in("items"), harness.Busybox, "echo")
		ann.prints(t, "batch", "results", batch)
		client, empty := mate.Client(t), api.BatchRequest{Task: api.TaskRequest{Image: harness.Busybox}, AllowEmpty: true}
		for range 1030 {
			if _, err := client.SubmitBatch(t.Context(), empty, nil, ""); err != nil {
				t.Fatal(err)
			}
		}
		ann.answers(t, 0, "batch results "+batch, "kept")
	})

	t.Run("more tasks than max_finished", func(t *testing.T) {
		admin.prints(t, "cluster", "set", "max_finished=3")
		read := ann.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: []string{"true"}})
		var kept []string
		for i := range 3 {
			kept = append(kept, ann.prints(t, "run", "--detach", "--key", fmt.Sprint(i), harness.Busybox, "echo", "kept"))
			ann.prints(t, "wait", kept[i])
			if i == 1 {
				admin.awaitText(t, "doctor", "67% of the room for tasks")
			}
		}
		mate.answers(t, 125, detach, "`ecsctl tasks rm`", "max_finished", "--retention")
		ann.answers(t, 0, "run --detach --key 0 "+harness.Busybox+" echo kept", kept[0])
		mate.answers(t, 0, run)
		admin.secondTeam(t).answers(t, 0, detach)

		harness.Within(t, time.Minute, "the result that was read has gone", func() bool {
			status, _, _ := ann.Get(0, "/v2/tasks/"+read.ID)
			return status == http.StatusNotFound
		})
		harness.Within(t, time.Minute, "the result of ecsctl run has gone", func() bool {
			return !strings.Contains(ann.prints(t, "ps", "--all", "--format", "json"), `"true"`)
		})
		for _, id := range kept {
			ann.answers(t, 0, "logs "+id, "kept")
		}
		ann.prints(t, "tasks", "rm", kept[0], kept[1])
		mate.answers(t, 0, detach)
	})
}

func TestOnlyASandboxWithProcessesIsSavedBeyondTheRoom(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1")
	c.prints(t, "cluster", "set", "max_default_pauses=1MiB")
	c.Script(t, `open_box() {
	box=$(ecsctl run -d --idle --total-timeout 40s $IMAGE 2>/dev/null)
	ecsctl exec $box sh -c "head -c 2000000 /dev/urandom >/tmp/noise; $1"
	echo $box
}
busy=$(open_box 'sleep 600 >/dev/null 2>&1 &')
quiet=$(open_box true)
ecsctl wait $busy
ecsctl wait $quiet
ecsctl tasks show $quiet | grep -q max_default_pauses
ecsctl resume $busy >/dev/null
ecsctl exec $busy stat -c %s /tmp/noise`).Prints(t, "paused\ndeadline_exceeded\n2000000\n")
}
