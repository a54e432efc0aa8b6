package simulation_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"ecs/test/simulation"
)

// A caller with a few tasks hardly notices that thousands of another key wait.
func TestALongQueueOfOneKeyHardlyDelaysAnother(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 6}, func(c *simulation.Cluster) {
		work := simulation.Script("sleep", "2s")
		median := func() time.Duration {
			var took []time.Duration
			for range 9 {
				began := time.Now()
				if _, err := c.Client.Run(c.Controls[0], work); err != nil {
					t.Fatal(err)
				}
				took = append(took, time.Since(began))
			}
			slices.Sort(took)
			return took[len(took)/2]
		}
		alone := median()

		c.Client.User = "busy"
		var callers sync.WaitGroup
		for caller := range 50 {
			callers.Go(func() {
				for i := range 200 {
					// Of different lengths, so that they do not all end at the same moment.
					work := simulation.Script("sleep", fmt.Sprint(1000+(caller*370+i*110)%2000, "ms"))
					if _, err := c.Client.Submit(context.Background(), fmt.Sprint("busy", caller, "-", i), work); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		callers.Wait()
		if waiting := c.Leader().Snapshot().Counts().Pending; waiting < 9_000 {
			t.Fatalf("only %d tasks wait", waiting)
		}

		c.Client.User = "user"
		behind := median()
		t.Logf("the median task of 2 s took %s alone, and %s with 10,000 waiting tasks of another key", alone, behind)
		if behind >= 2*alone {
			t.Errorf("the median task took %s, and %s alone", behind, alone)
		}
	})
}

// The output of one key stays while another key fills the spools, also when the agents restart and
// when the agent that has it leaves.
func TestMuchOutputOfOneKeyDisplacesNoneOfAnother(t *testing.T) {
	const size = 100_000
	simulation.Bubble(t, simulation.Options{Agents: 2, SpoolSize: 5 * size}, func(c *simulation.Cluster) {
		own, err := c.Client.Run(c.Controls[0], simulation.Script("spew", fmt.Sprint(size)))
		if err != nil {
			t.Fatal(err)
		}
		flood := func(when string) {
			c.Client.User = "busy"
			var callers sync.WaitGroup
			for range 4 { // at once, so that both agents get some
				callers.Go(func() {
					for range 10 {
						if _, err := c.Client.Run(c.Controls[0], simulation.Script("sleep", "1s", ";", "spew", fmt.Sprint(size))); err != nil {
							t.Error(err)
						}
					}
				})
			}
			callers.Wait()
			if status, got, err := c.Client.Read(c.Controls[0], own.ID, "output", ""); err != nil || !bytes.Equal(got, simulation.Spewed(size)) {
				t.Fatalf("%s: got %d, %d bytes, %v, want the whole output", when, status, len(got), err)
			}
		}
		flood("at first")
		c.Kill(c.Agents...)
		for _, a := range c.Agents {
			a.Revive()
		}
		flood("after a restart")
		c.RemoveAgent(c.Agent(c.Leader().Holder(own.ID)))
		flood("after a handover")
	})
}
