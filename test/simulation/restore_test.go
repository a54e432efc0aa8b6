package simulation_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/control/cluster/membership"
	"ecs/proto/api"
	"ecs/test/harness/scale"
	"ecs/test/simulation"
)

// hide cuts a host off from the nodes of the cluster, but not from its store and its webhooks.
func hide(c *simulation.Cluster, host string) {
	for _, n := range c.Controls {
		c.Net.Cut(host, n.Name())
	}
	for _, a := range c.Agents {
		c.Net.Cut(host, string(a.ID()))
	}
}

func restartLeader(c *simulation.Cluster, after time.Duration) {
	c.Until(time.Minute, "a leader", func() bool { return c.Leader() != nil })
	leader := c.Leader()
	leader.Kill()
	time.Sleep(after)
	leader.Restart()
}

func wantRefusal(c *simulation.Cluster, n *simulation.Control) {
	c.T.Helper()
	c.Until(time.Minute, "the restored node exits", func() bool { return !n.Up() })
	if err := n.Yielded(); err == nil || !strings.Contains(err.Error(), "--copy") {
		c.T.Errorf("got %v, want an error that names --copy", err)
	}
	wantNoFollower(c, n)
}

func wantNoFollower(c *simulation.Cluster, n *simulation.Control) {
	c.T.Helper()
	for _, a := range c.Agents {
		if n.Snapshot().RegisteredSinceRecovery(a.ID()) {
			c.T.Errorf("agent %s has registered with %s", a.ID(), n.Name())
		}
	}
}

func TestRestoredBackupsDoNotHarmTheLiveCluster(t *testing.T) {
	first, last := uint64(1), uint64(scale.Of(1, *seeds))
	if *seed != 0 {
		first, last = *seed, *seed
	}
	for s := first; s <= last; s++ {
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			t.Parallel()
			withStore(t, simulation.Options{Seed: s, Agents: 4, Controls: []int{1, 3, 3, 5}[s%4]}, func(c stored) { drills(c, s) })
		})
	}
}

// drills starts restored nodes and copies from random earlier backups while leaders are killed.
func drills(c stored, seed uint64) {
	const size = 100 << 10
	rng := rand.New(rand.NewPCG(seed, 7))
	upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
	rc, stop := receive(c.Cluster)
	defer stop()
	var clients sync.WaitGroup
	defer clients.Wait()
	var backups []simulation.Backup
	var ids []string
	for round, kind := range rng.Perm(4) {
		clients.Go(func() { workload(c.T.Context(), c.T, c.Cluster, round, rand.New(rand.NewPCG(seed, uint64(round)))) })
		// A restored node ends the first task as lost, and does not know the second one.
		req := hookedScript("sleep", "40s", ";", "spew", fmt.Sprint(size))
		req.Delivery, req.Lease = api.DeliveryAtMostOnce, api.Duration(30*time.Second)
		ids = append(ids, c.submit(req))
		time.Sleep(upTo(5 * time.Second))
		backups = append(backups, c.Leader().Backup())
		ids = append(ids, c.submit(hookedScript("spew", fmt.Sprint(size))))
		time.Sleep(upTo(5 * time.Second))

		separate, hidden := kind == 0, kind == 1
		restore := c.Restore
		if separate {
			restore = c.Copy
		}
		n := restore(backups[rng.IntN(len(backups))])
		if hidden {
			hide(c.Cluster, n.Name())
			n.Start()
			time.Sleep(upTo(90 * time.Second))
		}
		// The node appears shortly before, during or after the absence of the leader.
		var appearing sync.WaitGroup
		delay := upTo(4 * time.Second)
		appearing.Go(func() {
			time.Sleep(delay)
			if c.Net.HealAll(); !hidden {
				n.Start()
			}
		})
		time.Sleep(upTo(2 * time.Second))
		restartLeader(c.Cluster, upTo(3*time.Second))
		appearing.Wait()
		if separate {
			a := c.AddAgentTo(n)
			c.Until(time.Minute, "the copy has its own agent", func() bool { return n.Snapshot().RegisteredSinceRecovery(a.ID()) })
			defer wantNoFollower(c.Cluster, n)
		} else {
			wantRefusal(c.Cluster, n)
		}
		c.Ready(time.Minute, len(c.Controls))
	}
	clients.Wait()
	c.Settle(10 * time.Minute)
	c.Until(time.Hour, "no delivery waits", func() bool { return c.Leader().Snapshot().DeliveryCount() == 0 })
	c.CheckInvariants()
	for _, id := range ids {
		if done := c.get(id); done.Outcome != api.OutcomeExited || !isStored(done) {
			c.T.Errorf("task %s: got %s (%s), want it exited and stored", id, done.Outcome, done.Reason)
		} else {
			c.wantStdout(done, size)
		}
	}
	if rc.count() != len(ids) {
		c.T.Errorf("got %d events for %d tasks", rc.count(), len(ids))
	}
	for _, host := range rc.callers() {
		if !strings.HasPrefix(host, "c") {
			c.T.Errorf("%s has called a webhook", host)
		}
	}
}

// A firewall lets the restored node reach only the agents.
func TestARestoredNodeWaitsForControlNodesThatItCannotAsk(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		n := c.Restore(c.Leader().Backup())
		for _, live := range c.Controls {
			c.Net.Cut(n.Name(), live.Name())
		}
		n.Start()
		for range 3 {
			time.Sleep(20 * time.Second)
			restartLeader(c, time.Second)
		}
		c.Net.HealAll()
		wantRefusal(c, n)
		n.Start() // a second try changes nothing
		wantRefusal(c, n)
	})
}

// The restored node has an agent of its own, and so takes itself for the successor of the cluster.
func TestAClusterOutlivesARestoredOneFromAnotherNetwork(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		n := c.Restore(c.Leader().Backup())
		hide(c, n.Name())
		n.Start()
		a := c.AddAgentTo(n)
		c.Until(time.Minute, "it has an agent", func() bool { return n.Snapshot().RegisteredSinceRecovery(a.ID()) })
		c.Net.HealAll()
		for range 4 {
			restartLeader(c, time.Second)
			time.Sleep(20 * time.Second)
		}
		c.AddAgent()
		rc, stop := receive(c)
		defer stop()
		if _, err := c.Client.Submit(c.T.Context(), "", hookedScript("exit", "0")); err != nil {
			c.T.Fatal(err)
		}
		c.Until(time.Minute, "the webhook is called", func() bool { return rc.count() == 1 })
		c.Ready(time.Minute, 3)
		wantNoFollower(c, n)
	})
}

func TestARestoredNodeReplacesALostCluster(t *testing.T) {
	withStore(t, simulation.Options{}, func(c stored) {
		rc, stop := receive(c.Cluster)
		defer stop()
		old, n := c.Controls, c.Restore(c.Leader().Backup())
		wantStale := func(nodes ...*simulation.Control) {
			for _, o := range nodes {
				c.Until(30*time.Second, o.Name()+" exits", func() bool { return errors.Is(o.Yielded(), membership.ErrStale) })
			}
		}
		for _, o := range old {
			o.MayYield = true
		}
		old[0].Crash()
		old[1].Crash() // the operator forgets to stop the third node
		time.Sleep(5 * time.Second)
		n.Start()
		c.Replace(n)
		for _, a := range c.Agents {
			c.Until(time.Minute, "the agents follow", func() bool { return n.Snapshot().RegisteredSinceRecovery(a.ID()) })
		}
		wantStale(old[2])
		done := c.run(hookedScript("spew", "100000"))
		c.Until(time.Minute, "the webhook is called", func() bool { return rc.count() == 1 })

		// The lost nodes return as a majority. The restart must not have made the restored node unsure again.
		restartLeader(c.Cluster, 0)
		time.Sleep(20 * time.Second)
		old[0].Restart()
		old[1].Restart()
		wantStale(old[0], old[1])
		c.AddControl()
		c.AddControl()
		c.AddAgent()
		c.Ready(time.Minute, 3)
		c.wantStdout(done, 100000)
	})
}

func TestOfTwoRestoredNodesTheSecondExits(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		backup := c.Leader().Backup()
		c.Leader().Crash()
		first := c.Restore(backup)
		time.Sleep(time.Second)
		second := c.Restore(backup)
		first.Start()
		second.Start()
		wantRefusal(c, second)
		c.Until(time.Minute, "an agent follows the first", func() bool { return first.Snapshot().RegisteredSinceRecovery(c.Agents[0].ID()) })
	})
}

// rotatedAfterBackup returns a backup that lacks the cluster's gossip key.
func rotatedAfterBackup(c *simulation.Cluster) simulation.Backup {
	c.Until(time.Minute, "the state has all addresses", func() bool { return len(c.Leader().Snapshot().Settings().Local) == len(c.Controls) })
	backup := c.Leader().Backup()
	if err := c.Leader().RotateGossipKey(); err != nil {
		c.T.Fatal(err)
	}
	c.Until(time.Minute, "the rotation ends", func() bool { return c.Leader().Rotating() == "" })
	return backup
}

func TestARestoredNodeFindsTheClusterWithoutGossip(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1}, func(c *simulation.Cluster) {
		n := c.Restore(rotatedAfterBackup(c))
		n.Start()
		wantRefusal(c, n)
	})
}

func TestAgentsFollowARestoreThatLacksTheirGossipKey(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		backup, lost := rotatedAfterBackup(c), c.Leader()
		lost.Crash()
		n := c.RestoreAt(lost.Name(), backup)
		n.Restart()
		c.Until(90*time.Second, "the agent follows", func() bool { return n.Snapshot().RegisteredSinceRecovery(c.Agents[0].ID()) })
	})
}

// Each side reaches the store, but not the other side.
func TestNeitherSideOfARestoreSweepsTheResultsOfTheOther(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		old, n := c.Leader(), c.Restore(c.Leader().Backup())
		live := c.run(leaving(100_000, 1))
		hide(c.Cluster, n.Name())
		n.Start()
		c.Replace(n)
		if _, err := c.Client.As(simulation.Admin).Sweep(c.T.Context()); !errors.Is(err, &api.Problem{Code: api.CodeStale}) || len(c.objectsOf(live.ID)) == 0 {
			c.T.Errorf("got %v for a sweep beside the running cluster", err)
		}
		old.Crash()
		c.Net.HealAll()
		c.Until(2*time.Minute, "the agent follows", func() bool { return n.Snapshot().RegisteredSinceRecovery(c.Agents[0].ID()) })
		done := c.run(leaving(100_000, 1))
		time.Sleep(5 * time.Second)
		hide(c.Cluster, old.Name())
		old.Restart()
		time.Sleep(30 * time.Second)
		c.wantStdout(done, 100_000)
	})
}
