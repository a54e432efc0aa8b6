package simulation_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ecs/control/replica/storage"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/chaos/damage"
	"ecs/test/harness/scale"
	"ecs/test/simulation"
)

var damages = flag.Int("damages", scale.Of(1, 2)*damagesPerCluster, "how many seeded damages TestDamagedFilesLoseNoTask causes")

const (
	damagesPerCluster = 10
	checkEvery        = 250 * time.Millisecond // in the bubble's time; each check writes to the disk
)

// TestDamagedFilesLoseNoTask damages a file of one of three control nodes at the worst time: only
// that node and one other have the last tasks, and it returns first, together with the node that
// lacks them. The states are not compared, so that the checks of the files alone have to hold.
func TestDamagedFilesLoseNoTask(t *testing.T) {
	for seed := range uint64(*damages / damagesPerCluster) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			simulation.Bubble(t, simulation.Options{Agents: 1, Seed: seed, Disk: true, SnapshotEntries: 24}, func(c *simulation.Cluster) {
				rng := rand.New(rand.NewPCG(seed, 2))
				for range damagesPerCluster {
					damageOne(c, rng)
				}
				c.Settle(5 * time.Minute)
				c.CheckInvariants()
			})
		})
	}
}

func damageOne(c *simulation.Cluster, rng *rand.Rand) {
	order := rng.Perm(3)
	behind, victim, intact := c.Controls[order[0]], c.Controls[order[1]], c.Controls[order[2]]
	behind.Crash()
	for range 1 + rng.IntN(3) {
		submitTo(c, fmt.Sprint("key-", rng.Uint64()), simulation.Script("echo", "PAY-1000"))
	}
	victim.Crash()
	intact.Crash()
	ways := []damage.Way{damage.Change, damage.Change, damage.Cut, damage.Delete}
	name, done, err := damage.One(rng, ways[rng.IntN(len(ways))], victim.RaftDir(), "wal/*.wal", "wal/*.wal", "wal/*.wal", "wal/*.db", "snapshots/*/*", "snapshots/*/*", "length")
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Logf("%s: %s %s", victim.Name(), name, done)
	check := func() {
		for _, n := range c.Controls {
			if !n.Up() || !n.Ready() {
				continue
			}
			for id := range c.Client.Accepted() {
				if t := n.Snapshot().Task(task.ID(id)); t == nil || !slices.Equal(t.Spec.Command, []string{"echo", "PAY-1000"}) {
					c.T.Fatalf("%s is ready, and has %+v as task %s", n.Name(), t, id)
				}
			}
		}
	}
	victim.Restart()
	behind.Restart()
	for range 12 { // This is time enough for an election.
		time.Sleep(checkEvery)
		check()
	}
	intact.Restart()
	c.Until(time.Minute, "all control nodes are ready, vote and have the same state", func() bool {
		time.Sleep(checkEvery)
		check()
		return healthy(c)
	})
}

func submitTo(c *simulation.Cluster, key string, req api.TaskRequest) string {
	id, err := c.Client.Submit(c.T.Context(), key, req)
	if err != nil {
		c.T.Fatal(err)
	}
	return id
}

// healthy reports whether all control nodes are ready, vote, and have the same state.
func healthy(c *simulation.Cluster) bool {
	for _, n := range c.Controls {
		if !n.Up() || !n.Ready() || !c.Votes(n) || n.Snapshot().Index() != c.Controls[0].Snapshot().Index() {
			return false
		}
	}
	return !slices.ContainsFunc(c.Controls, func(n *simulation.Control) bool { return n.Snapshot().Hash() != c.Controls[0].Snapshot().Hash() })
}

func TestTheOnlyControlNodeStopsAndFormsNoNewCluster(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, Disk: true}, func(c *simulation.Cluster) {
		only := c.Controls[0]
		id := submitTo(c, "key", simulation.Script("echo", "hello"))
		only.Crash()
		file := filepath.Join(only.RaftDir(), "wal", "wal-meta.db")
		if err := os.Rename(file, file+".kept"); err != nil {
			t.Fatal(err)
		}
		only.Restart()
		c.Until(time.Minute, "the node stops", func() bool {
			if only.Ready() || c.Leader() != nil {
				t.Fatal("the node serves")
			}
			return !only.Up()
		})
		if got := fmt.Sprint(only.Damage()); !strings.Contains(got, file+" is damaged") || !strings.Contains(got, "runbook: The data of a control node is damaged") {
			t.Errorf("got %s, want the file and the runbook", got)
		}
		if err := os.Rename(file+".kept", file); err != nil {
			t.Fatal(err)
		}
		only.Start()
		c.Until(time.Minute, "the node has its task again", func() bool { return only.Ready() && only.Snapshot().Task(task.ID(id)) != nil })
	})
}

// falsify changes the command of a task in the log of a stopped node, with a correct checksum, as
// faulty memory would.
func falsify(t *testing.T, n *simulation.Control, command string) {
	t.Helper()
	dir, err := storage.Lock(n.RaftDir(), storage.Options{Log: slog.New(slog.DiscardHandler), RaftLog: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	s, err := dir.Open()
	if err != nil {
		t.Fatal(err)
	}
	last, err := s.Log.LastIndex()
	entries := make([]*raft.Log, last)
	for i := range entries {
		entries[i] = new(raft.Log)
		err = errors.Join(err, s.Log.GetLog(uint64(i)+1, entries[i]))
		entries[i].Data = bytes.ReplaceAll(entries[i].Data, []byte("PAY-1000"), []byte(command))
	}
	if err := errors.Join(err, s.Log.DeleteRange(1, last), s.Log.StoreLogs(entries), s.Close(), dir.Unlock()); err != nil {
		t.Fatal(err)
	}
}

func TestANodeWithAnotherStateHeals(t *testing.T) {
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{Agents: 1, Disk: true, Compare: time.Minute}, func(c *simulation.Cluster) {
				odd, other := c.Controls[0], c.Controls[1]
				id := submitTo(c, "key", simulation.Script("echo", "PAY-1000"))
				c.Until(time.Minute, "all are found equal", func() bool { return len(other.Comparison().Equal) == 3 })
				odd.Stop()
				falsify(t, odd, "PAY-9000")
				odd.Start()
				command := func() string { return odd.Snapshot().Task(task.ID(id)).Spec.Command[1] }
				c.Until(10*time.Second, "the node is a "+role, func() bool {
					leader := c.Leader()
					if leader != nil && (leader == odd) != (role == "leader") {
						leader.StepAside()
					}
					return odd.Ready() && c.Leader() != nil && (c.Leader() == odd) == (role == "leader")
				})
				if command() != "PAY-9000" {
					t.Fatalf("got %s, so the test proves nothing", command())
				}
				c.Until(2*time.Minute, "the node stops", func() bool { return !odd.Up() })
				if got := other.Comparison(); !slices.Equal(got.Different, []string{odd.Name()}) || len(got.Equal) != 2 {
					t.Errorf("got %+v, want %s different", got, odd.Name())
				}
				odd.Start()
				c.Until(time.Minute, "the node has healed", func() bool { return healthy(c) })
				c.Until(2*time.Minute, "all are found equal again", func() bool { return len(odd.Comparison().Equal) == 3 })
				if warnings := odd.Warnings(); command() != "PAY-1000" || !strings.Contains(fmt.Sprint(warnings), "differs from that of the majority") {
					t.Errorf("got %s and the warnings %q", command(), warnings)
				}
			})
		})
	}
}

func TestNoNodeHealsWhileNoStateHasAMajority(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, Disk: true, Compare: time.Minute}, func(c *simulation.Cluster) {
		odd, right, down := c.Controls[0], c.Controls[1], c.Controls[2]
		submitTo(c, "key", simulation.Script("echo", "PAY-1000"))
		c.Settle(time.Minute)
		odd.Crash()
		down.Crash()
		falsify(t, odd, "PAY-9000")
		odd.Restart()
		c.Until(2*time.Minute, "the comparison is undecided", func() bool { return len(right.Comparison().Undecided) == 2 })
		if !odd.Up() || !right.Up() {
			t.Fatal("a node has stopped")
		}
		down.Restart()
		c.Until(2*time.Minute, "the third node decides", func() bool { return !odd.Up() && right.Up() && down.Up() })
	})
}
