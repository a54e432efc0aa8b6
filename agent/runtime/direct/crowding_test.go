package direct

import (
	"fmt"
	"testing"

	"ecs/internal/task"
)

func TestANodeTakesNoTasksBeforeReferencesFillItsBridge(t *testing.T) {
	for _, c := range []struct {
		images, containers int
		network            string
		crowded            bool
	}{{1, 1016, "n", false}, {400, 400, "n", false}, {500, 500, "n", true}, {1000, 1000, "", false}} {
		ts := &references{usedBy: map[string]*reference{}}
		for i := range c.containers {
			made, _ := ts.findOrAdd(task.Shape{Image: fmt.Sprint(i % c.images)},
				networkSettings{name: c.network}, fmt.Sprint(i))
			ts.release(string(made.attemptID.Task))
		}
		if why := ts.crowding(1023); (why != "") != c.crowded {
			t.Errorf("%+v: got %q", c, why)
		}
	}
}
