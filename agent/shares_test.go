package agent

import (
	"fmt"
	"testing"
	"time"

	"ecs/agent/runtime/fake"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// assignFor is like assign for a task of the given owner.
func (c *cluster) assignFor(owner, id string, spec task.Spec) task.AttemptID {
	c.mu.Lock()
	tok := task.AttemptID{Task: task.ID(id), Attempt: 1, Epoch: c.epoch}
	c.mu.Unlock()
	c.say(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Assignment{Assignment: &ecsv1.Assignment{
		Token: wire.FromAttemptID(tok), Spec: wire.FromSpec(spec.WithDefaults(task.V2, false)), Cid: "cid", Owner: owner}}})
	return tok
}

func TestSlowCollectionsHoldUpNoOtherOwner(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		c.connected(5 * time.Second)
		engine.SlowCopy(time.Hour)
		for i := range 2 * collectSlots {
			c.assign(fmt.Sprint("t", i), leaves("exit 0", "/out"))
		}
		time.Sleep(5 * time.Second) // on the clock of the bubble
		engine.SlowCopy(0)
		tok := c.assignFor("another", "small", leaves("exit 0", "/out"))
		c.wantAlpha(tok, c.result(tok, time.Second).result)
	})
}

// Neither spreading its files over many programs nor a large disk limit protects an owner.
func TestTheOwnerWhoFillsTheDiskLosesAProgram(t *testing.T) {
	onDisk(t, 1400e6, func(c *cluster) {
		modest := c.assignFor("another", "modest", command("write 200000000;sleep 1m;exit 3"))
		for i := range 6 {
			c.assign(fmt.Sprint("t", i), withDisk(50*gib, "sleep 5s;write 100000000;sleep 1m"))
		}
		largest := c.assign("largest", withDisk(50*gib, "sleep 5s;write 120000000;sleep 1m"))
		if r := c.result(modest, 2*time.Minute).result; r.ExitCode != 3 {
			t.Errorf("got %+v, want the other owner's program to exit with 3", r)
		}
		wantKilled(t, c.result(largest, time.Minute).result, "the disk of its node was nearly full")
	})
}
