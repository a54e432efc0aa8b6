package simulation_test

import (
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
