package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fake"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// slowReap is how long busyEngine needs to remove containers. It is longer than a lease.
const slowReap = 2 * task.DefaultLease

type busyEngine struct{ runtime.Runtime }

func (e busyEngine) Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error) {
	if err := wait.Sleep(ctx, slowReap); err != nil {
		return 0, err
	}
	return e.Runtime.Reap(ctx, keep)
}

func TestRestartedAgentKeepsItsLeaseWhileLeftoversAreRemoved(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		running := c.assign("running", command("sleep 40s;exit 5"))
		time.Sleep(2 * time.Second)
		engine.Slow(0, time.Hour)
		unstarted := c.assign("unstarted", command("exit 6"))
		c.assign("never assigned again", command("exit 7"))
		c.killAgent(engine)
		if left := engine.Containers(""); len(left) != 3 {
			t.Fatalf("got the containers %v before the restart, want 3", left)
		}
		engine.Slow(0, 0)
		c.restartOn(busyEngine{engine.For("n1")})
		if h := c.helloNumber(2, 2*slowReap); h.epoch != running.Epoch {
			t.Errorf("got hello %+v, want epoch %d resumed", h, running.Epoch)
			return
		}
		c.connected(time.Second)
		c.assignAs(unstarted, command("exit 6"))
		if got := c.result(unstarted, time.Second).result; got.ExitCode != 6 {
			t.Errorf("got %+v, want exit code 6", got)
		}
		time.Sleep(slowReap + time.Second)
		if left := engine.Containers(""); !slices.Equal(left, []task.AttemptID{running}) {
			t.Errorf("got the containers %v, want only that of the running attempt", left)
		}
		if got := c.result(running, time.Minute).result; got.ExitCode != 5 {
			t.Errorf("got %+v, want exit code 5", got)
		}
	})
}

// The leader starts the attempts that a new registration does not name on other nodes at once.
func TestAgentRegistersAgainOnlyAfterLeftoversAreRemoved(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		c.assign("t1", withLease(command("sleep 1h"), time.Hour))
		time.Sleep(2 * time.Second)
		c.killAgent(engine)
		c.damage(filepath.Join(c.cfg.JournalDir, "*.attempt"), os.Remove)
		c.restartOn(busyEngine{engine.For("n1")})
		if h := c.helloNumber(2, 2*slowReap); h.epoch != 0 || len(engine.Containers("")) != 0 {
			t.Errorf("got hello %+v with containers %v, want a new registration with none", h, engine.Containers(""))
		}
	})
}

func TestRecentIsBounded(t *testing.T) {
	r := newRecent()
	tok := func(i int) task.AttemptID { return task.AttemptID{Task: "t", Attempt: i, Epoch: 1} }
	for i := range 3 * rememberedAttempts {
		r.add(tok(i))
	}
	if len(r.set) != rememberedAttempts || len(r.ring) != rememberedAttempts {
		t.Errorf("got %d attempts, want %d", len(r.set), rememberedAttempts)
	}
	if !r.has(tok(3*rememberedAttempts-1)) || !r.has(tok(2*rememberedAttempts)) || r.has(tok(2*rememberedAttempts-1)) {
		t.Error("want the newest attempts and no others")
	}
}
