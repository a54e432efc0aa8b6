//go:build full

package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/compat/released/releases"
)

// TestUpgrade upgrades a cluster of each release to the current programs. The order
// determines whether an old or a new control node is the leader during the upgrade.
// Compiling a release takes long, so without -all it takes only the latest one.
func TestUpgrade(t *testing.T) {
	from, orders := releases.All(), []string{"leader first", "leader in the middle", "leader last"}
	if !*everything {
		from, orders = from[len(from)-1:], orders[:1]
	}
	for _, r := range from {
		t.Run(r.Number, func(t *testing.T) {
			old, err := builds.released(life, r, "...")
			if err != nil {
				t.Fatal(err)
			}
			for place, name := range orders {
				t.Run(name, func(t *testing.T) { upgrade(t, old, today(t), place) })
			}
		})
	}
	if *everything {
		t.Run("to the next log version", upgradeToTheNextLogVersion)
	}
}

// upgradeToTheNextLogVersion upgrades a cluster of the current programs to an artificial
// version with a newer log version.
func upgradeToTheNextLogVersion(t *testing.T) {
	next, err := builds.next(life)
	if err != nil {
		t.Fatal(err)
	}
	upgrade(t, today(t), next, 1)
}

// upgrade upgrades a cluster while tasks run, and finalizes. place is the position of the old
// leader in the order. The control nodes go back once and are upgraded again.
func upgrade(t *testing.T, old, fresh programs, place int) {
	began := time.Now()
	defer func() { t.Logf("took %s", time.Since(began).Round(time.Second)) }()
	// The witness counts runs by the engine's events, which name no task for direct and warm containers.
	c := start(t, old, append(old.ifKnown(t, "--runtime", "docker"), "--warm-count", "0")...)
	for _, n := range c.agents() {
		if err := n.install(life, old); err != nil { // with the test's settings
			t.Fatal(err)
		}
	}
	w := c.watch(context.WithoutCancel(life))
	defer w.stop()
	l := c.startLoad(life)
	defer l.stop()

	c.roll(t, fresh, place)
	newLogVersion := fresh.logVersion > old.logVersion // otherwise there is nothing to finalize
	c.status(t, fresh, func(u *api.Upgrade) bool {
		return u.Rules == old.logVersion && u.Known == fresh.logVersion && u.Reversible == newLogVersion && u.FinalizeAt.IsZero() != newLogVersion
	})
	c.roll(t, old, len(c.controls())-1) // a new version is the leader of old ones until the end
	l.kept(life, t)
	c.admits(life, t)
	c.roll(t, fresh, place)
	c.upgradeAgents(t, l, fresh)
	if newLogVersion {
		members := membersSince(t, old.logVersion)
		c.refuses(t, members)
		c.finalize(t, fresh)
		c.runs(t, members)
	}
	if err := l.finish(); err != nil {
		t.Error(err)
	}
	l.kept(life, t)
	c.admits(life, t)
	w.check(t, l)

	if newLogVersion {
		c.oldNodeEnds(t, old, fresh)
		c.oldNodeIsRefused(t, old, fresh)
	}
}

// roll installs a version on every control node, one after the other, with the leader at
// the given position in the order.
func (c *cluster) roll(t *testing.T, p programs, leaderAt int) {
	t.Helper()
	nodes, err := c.inOrder(life, leaderAt)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		if err := n.install(life, p); err != nil {
			t.Fatal(err)
		}
		for _, other := range c.nodes {
			if err := other.alive(); err != nil {
				t.Fatalf("after version %s was installed on %s: %v", p.version, n.Name, err)
			}
		}
		leader, err := c.leader(life)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s runs version %s; %s leads, version %s", n.Name, p.version, leader.Name, leader.runs.version)
		if err := c.admit(life, n); err != nil {
			t.Fatal(err)
		}
	}
}

// status returns the progress of the upgrade once it is as expected. Gossip may need a
// moment to spread it.
func (c *cluster) status(t *testing.T, p programs, wanted func(*api.Upgrade) bool) *api.Upgrade {
	t.Helper()
	ctx, cancel := context.WithTimeout(life, 10*time.Second)
	defer cancel()
	for {
		out, said, err := p.ecsctl(life, c, "cluster", "upgrade", "status", "--json")
		if err != nil {
			t.Fatalf("ecsctl cluster upgrade status: %v\n%s", err, said)
		}
		u := new(api.Upgrade)
		if err := json.Unmarshal([]byte(out), u); err != nil {
			t.Fatalf("status answered %s: %v", out, err)
		}
		if wanted(u) {
			return u
		}
		if ctx.Err() != nil {
			t.Fatalf("the upgrade does not make the expected progress: %s", out)
		}
		pause(ctx, 200*time.Millisecond)
	}
}

func (c *cluster) finalize(t *testing.T, p programs) {
	t.Helper()
	if _, said, err := p.ecsctl(life, c, "cluster", "upgrade", "finalize"); err != nil {
		t.Fatalf("ecsctl cluster upgrade finalize: %v\n%s", err, said)
	}
	c.status(t, p, func(u *api.Upgrade) bool {
		return !u.Reversible && u.Rules == p.logVersion && u.RulesVersion == p.version && len(u.Nodes) == len(c.nodes) && strings.HasPrefix(u.Next, "none")
	})
}

// tooOld matches the error for a log version or a snapshot that a version does not know.
var tooOld = regexp.MustCompile(`this version (\(\S+\) )?(knows those up to|supports only rules up to|reads|reads formats up to) \d`)

// oldNodeEnds starts the old version on a control node of a cluster that can't go back:
// it must end, and the others must continue.
func (c *cluster) oldNodeEnds(t *testing.T, old, fresh programs) {
	t.Helper()
	n := c.controls()[0]
	ctx, cancel := context.WithTimeout(life, stepWithin)
	defer cancel()
	if err := n.daemon.end(ctx); err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(n.dir, "daemon.log")
	had, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.start(old); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.daemon.ended:
	case <-ctx.Done():
		t.Errorf("%s runs with version %s, which does not know the log version in use", n.Name, old.version)
	}
	said, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	if said = said[len(had):]; n.daemon.state.Success() || !tooOld.Match(said) {
		t.Errorf("%s, version %s, ended with %s without a reason:\n%s", n.Name, old.version, n.daemon.state, said)
	}
	for _, other := range c.controls()[1:] {
		task, err := submit(life, other, "beside-"+other.Name, api.TaskRequest{Image: image, Command: []string{"true"}})
		if err := errors.Join(err, other.alive()); err != nil || !task.Finished() {
			t.Errorf("%s beside an old node: task %+v, %v", other.Name, task, err)
		}
	}
	if err := errors.Join(n.start(fresh), n.ready(ctx)); err != nil {
		t.Error(err)
	}
}

// oldNodeIsRefused starts a control node of the old version that wants to join.
func (c *cluster) oldNodeIsRefused(t *testing.T, old, fresh programs) {
	t.Helper()
	_, said, err := old.ecsctl(life, nil, "dev", "add", "--dir", c.Dir, "--controls", "1", "--within", "10s")
	if err == nil {
		t.Fatalf("a new control node of version %s was accepted", old.version)
	}
	for _, want := range []string{"runs version " + old.version + ", which supports rules up to", "install version " + fresh.version} {
		if !strings.Contains(said, want) {
			t.Errorf("a new control node of version %s is refused with %q, want %q in it", old.version, said, want)
		}
	}
	for _, n := range c.controls() {
		if err := n.alive(); err != nil {
			t.Error(err)
		}
	}
}
