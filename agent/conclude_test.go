package agent

import (
	"io"
	"testing"
	"time"

	"ecs/agent/journal"
	"ecs/agent/runtime/fake"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// This test checks when the agent writes a result to its journal on disk:
//   - If a restarted agent could read the result from the container again, the write is delayed. It happens only if the
//     leader does not acknowledge the result soon.
//   - Any other result is written before it is sent to the leader. An example is a result whose output is so long that
//     the agent keeps it in a file.
func TestResultIsWrittenDownInTime(t *testing.T) {
	for name, tt := range map[string]struct {
		script string
		after  time.Duration
		want   bool
	}{
		"short, at once": {"echo x;exit 3", resultWriteDelay / 2, false},
		"short, later":   {"echo x;exit 3", 2 * resultWriteDelay, true},
		"long, at once":  {"spew 20000;exit 3", resultWriteDelay / 2, true},
		"not repeatable": {"initgone", resultWriteDelay / 2, true},
		"never started":  {"nosuch", resultWriteDelay / 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			inRestarts(t, func(c *cluster, engine *fake.Engine) {
				c.connected(5 * time.Second)
				// The test's clock starts at 0, so the agent's first contact with the leader is at time 0. Wait for a
				// later contact. The journal stores the time of the last contact, and a restarted agent would take 0 to
				// mean "never" and treat its attempts' leases as expired.
				time.Sleep(2 * time.Second)
				c.settings(func() { c.noAcks = true })
				tok := c.assign("t1", command(tt.script))
				c.result(tok, 5*time.Second)
				time.Sleep(tt.after)
				left, err := journal.New(c.cfg.JournalDir, telemetry.NewLogger(io.Discard, 0)).Load()
				if err != nil || len(left.Records) != 1 {
					t.Fatalf("got %+v, %v, want one record", left, err)
				}
				var written *task.Result
				for _, r := range left.Records {
					written = r.Result
				}
				if (written != nil) != tt.want {
					t.Errorf("got the result %+v in the journal, want one: %t", written, tt.want)
				}
				c.killAgent(engine)
				c.settings(func() { c.noAcks = false })
				c.restart(engine)
				time.Sleep(10 * time.Second)
				if c.results(tok) < 2 {
					t.Error("the next agent did not report the result again")
				}
				if n := c.distinct(tok); n != 1 {
					t.Errorf("got %d different results of one attempt, want 1", n)
				}
			})
		})
	}
}
