package agent

import (
	"testing"
	"time"

	"ecs/agent/runtime/fake"
)

func TestARestoredResultNamesTheNewAddressOfItsOutput(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		c.connected(5 * time.Second)
		c.settings(func() { c.noAcks = true })
		tok := c.assign("t1", command("spew 100000"))
		time.Sleep(2 * time.Second)
		c.killAgent(engine)
		c.settings(func() { c.noAcks, c.statuses = false, nil })
		c.cfg.OutputAddr = "moved:9"
		c.restart(engine)
		if got := c.result(tok, time.Minute).result.OutputAddr; got != "moved:9" {
			t.Errorf("got the output at %q, want it at the agent's new address", got)
		}
	})
}
