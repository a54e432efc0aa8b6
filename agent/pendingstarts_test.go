package agent

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fake"
	"ecs/internal/task"
)

// slowStarts is an engine on which a program starts some time after it was permitted to.
type slowStarts struct {
	runtime.Runtime
	takes time.Duration
}

func (s slowStarts) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	allowed := o.CheckStart
	o.CheckStart = func() error {
		err := allowed()
		time.Sleep(s.takes)
		return err
	}
	return s.Runtime.Create(ctx, o)
}

// If a process ends for a restart at any moment, the next one can tell for each attempt
// whether it ran. So each attempt ends by its program's own exit, after one run, with all
// of its output.
func TestRestartsInterruptNothing(t *testing.T) {
	const (
		tasks, restarts = 40, 12
		startTakes      = 200 * time.Millisecond
	)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
			slow := func(e *fake.Engine) runtime.Runtime { return slowStarts{e.For("n1"), startTakes} }
			inRestarts(t, func(c *cluster, engine *fake.Engine) {
				c.connected(5 * time.Second)
				time.Sleep(2 * time.Second) // because time 0 means no contact, and so no lease to resume
				c.killAgent(engine)
				c.restartOn(slow(engine))
				c.connected(5 * time.Second)
				engine.Slow(50*time.Millisecond, 100*time.Millisecond)
				specs := map[task.AttemptID]task.Spec{}
				for round := range restarts {
					for i := range tasks / restarts {
						spec := command(fmt.Sprintf("echo one;sleep %s;echo two;exit 3", upTo(5*time.Second)))
						specs[c.assign(fmt.Sprintf("t%d-%d", round, i), spec)] = spec
						time.Sleep(upTo(startTakes))
					}
					time.Sleep(upTo(time.Second))
					asked := time.Now()
					c.agent.PrepareRestart(context.Background())
					if took := time.Since(asked); took > startTakes {
						t.Errorf("the agent was ready for its restart after %s, want at most %s", took, startTakes)
					}
					c.killAgent(engine)
					time.Sleep(upTo(time.Second))
					c.restartOn(slow(engine))
					h := c.helloNumber(round+3, 5*time.Second)
					c.connected(5 * time.Second)
					for tok, spec := range specs { // like the leader, for attempts that never started
						if !has(h.running, tok) && c.results(tok) == 0 {
							c.assignAs(tok, spec)
						}
					}
				}
				for tok := range specs {
					got := c.result(tok, time.Minute).result
					if got.Outcome != task.Exited || got.ExitCode != 3 || string(got.Stdout.Head) != "one\ntwo\n" {
						t.Errorf("%v: got %s (%s) with %q, want exited with 3 and both lines", tok, got.Outcome, got.Reason, got.Stdout.Head)
					}
				}
				if runs := len(engine.History()); runs != len(specs) {
					t.Errorf("got %d runs of %d attempts, want one of each", runs, len(specs))
				}
			})
		})
	}
}
