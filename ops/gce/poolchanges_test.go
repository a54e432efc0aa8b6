package gce

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/api/compute/v1"

	"ecs/proto/api"
)

// pooled is a cluster whose description changes.
type pooled struct {
	*cloud
	d     *Deployment
	fleet *fleet
}

func newPooled(t *testing.T, more string) *pooled {
	c := &pooled{cloud: roomyCloud(t), d: deployment(t, "")}
	c.edit(more)
	c.create(c.d)
	c.fleet = newFleet(c.manager(c.d))
	c.output()
	return c
}

// reread returns the deployment after an edit of its file.
func reread(t *testing.T, d *Deployment, more string) *Deployment {
	t.Helper()
	d, err := Parse([]byte("{"+least+more+"}"), d.Path)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (c *pooled) edit(more string) { c.d = reread(c.t, c.d, more) }

// upgradeTo runs an upgrade, and a Scaler whenever it waits for agents. It returns the pools of the machines that were replaced.
func (c *pooled) upgradeTo(more string) (gone []string) {
	c.t.Helper()
	c.edit(more)
	m := c.manager(c.d)
	before, err := m.Instances(c.t.Context())
	c.must(err)
	m.project.tell = func(line string) {
		if strings.Contains(line, "agents wanted") || strings.Contains(line, "draining the removed") {
			settle(c.t, c.cloud, c.d, c.fleet)
		}
	}
	c.must(m.Upgrade(c.t.Context(), packages(c.t, "1.0"), c.fleet, false))
	for _, i := range before {
		if !slices.Contains(c.names(), i.Name) {
			gone = append(gone, i.Role+" "+i.Pool)
		}
	}
	slices.Sort(gone)
	return gone
}

// expect checks the names, limits and machines of the pools.
func (c *pooled) expect(want string) {
	c.t.Helper()
	m := c.manager(c.d)
	instances, err := m.Instances(c.t.Context())
	c.must(err)
	all, err := m.Pools(c.t.Context(), instances)
	c.must(err)
	var got []string
	for _, p := range all {
		got = append(got, fmt.Sprintf("%s %s has %d", p.Kind.Name, p.Scale, p.Machines))
	}
	if strings.Join(got, ", ") != want {
		c.t.Errorf("got %q, want %s", got, want)
	}
}

func (c *pooled) resize(pool string, least, most int) error {
	return c.manager(c.d).SetAgents(c.t.Context(), Scale{Min: least, Max: most, Kind: Kind{Name: pool}}, false)
}

func entry(name, more string) string {
	return fmt.Sprintf(`{"name": %q, "machine_type": "e2-standard-4", %s}`, name, more)
}

func TestCreateMakesTheMinimumOfEachPool(t *testing.T) {
	c := &pooled{cloud: roomyCloud(t)}
	c.SetQuota("GPUS_ALL_REGIONS", 1)
	c.d = deployment(t, `, "spot": true`+withPools(largePool, `{"name": "gpu", "machine_type": "g2-standard-4", "min": 1, "max": 2}`,
		`{"name": "arm", "machine_type": "c4a-standard-2", "min": 3, "max": 3, "team": "data", "labels": {"b": "2", "a": "1"}}`))
	c.create(c.d)
	if said := c.output(); strings.Count(said, "can't grow") != 1 || !strings.Contains(said, "the pool gpu can't grow to 2 machines") {
		t.Errorf("want one warning of the maximum:\n%s", said)
	}
	c.expect("default 0 has 0, large 0..2 has 0, gpu 1..2 has 1, arm 3 has 3")
	want := map[string]string{"": "STANDARD MIGRATE   ", "gpu": "STANDARD TERMINATE gpu  ", "arm": "STANDARD MIGRATE arm a=1,b=2 data"}
	for _, i := range c.Instances() {
		attribute := (&simulated{Instance: i}).attribute
		got := strings.Join([]string{i.Scheduling.ProvisioningModel, i.Scheduling.OnHostMaintenance,
			attribute("ecs-pool"), attribute("ecs-labels"), attribute("ecs-team")}, " ")
		if got != want[i.Labels[labelPool]] {
			t.Errorf("%s: got %q, want %q", i.Name, got, want[i.Labels[labelPool]])
		}
	}
	scales, err := c.manager(c.d).store.scales(t.Context())
	c.must(err)
	if k := scales[0].Kind; k.CPUs != 2 || k.MemoryMiB != 8192 || k.Architecture != "amd64" || !k.Spot {
		t.Errorf("the default pool is stored as %+v", k)
	}
	if s := scales[3]; s.Kind.Architecture != "arm64" || s.Kind.Team != "data" || len(s.Zones) != 2 {
		t.Errorf("the pool arm is stored as %+v", *s)
	}
	c.must(c.manager(c.d).Remove(t.Context(), false))
	if left := c.Leftovers(); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
}

func TestObstaclesOfPoolsAreFoundBeforeAnythingIsCreated(t *testing.T) {
	c := roomyCloud(t)
	c.SetQuota("CPUS", 12)
	p := packages(t, "1.0")
	maps.DeleteFunc(p.files, func(name, _ string) bool { return strings.Contains(name, "arm64") })
	d := deployment(t, `, "control_nodes": 1, "number_of_nodes": 1, "zones": "europe-west1-d"`+withPools(
		entry("a", `"min": 2, "max": 2, "setup_script": "lost.sh"`),
		entry("b", `"min": 1, "max": 1, "image": "projects/other-project/global/images/lost"`),
		`{"name": "arm", "machine_type": "c4a-standard-2", "max": 1}`, `{"name": "typo", "machine_type": "e2-standart-2", "max": 1}`))
	_, err := c.manager(d).Create(t.Context(), p, false)
	wantError(t, err, "CPUS is too small: the cluster needs another 14", "lost.sh: there is no such file", "pool b: there is no image",
		"need packages for arm64", "pool arm: the machine type c4a-standard-2 is only in europe-west1-b", "pool typo: no zone")
	if said := c.output(); !strings.Contains(said, "add-iam-policy-binding other-project --member serviceAccount:ecs-control@") {
		t.Errorf("the role for the image is missing:\n%s", said)
	}
	if left := c.Leftovers(); len(left) > 0 {
		t.Errorf("created: %v", left)
	}
}

func TestAnUpgradeReplacesOnlyTheMachinesOfAChangedPool(t *testing.T) {
	a, b := entry("a", `"min": 1, "max": 1`), entry("b", `"min": 1, "max": 1`)
	c := newPooled(t, `, "number_of_nodes": 4`+withPools(a, b))
	script := filepath.Join(filepath.Dir(c.d.Path), "b.sh")
	c.must(os.WriteFile(script, []byte("#!/bin/sh"), 0o600))
	a = entry("a", `"min": 1, "max": 2, "idle_time": "1m", "only_if_needed": true`)
	if gone := c.upgradeTo(withPools(b, `{"name": "default", "idle_time": "2m"}`, a)); gone != nil {
		t.Errorf("other limits and another order have replaced %q", gone)
	}
	c.expect("b 1 has 1, default 1 has 1, a 1..2 has 1")
	b = entry("b", `"min": 1, "max": 1, "setup_script": "b.sh"`)
	if gone := c.upgradeTo(withPools(a, b)); !slices.Equal(gone, []string{"agent b"}) {
		t.Errorf("a script for b has replaced %q", gone)
	}

	next := withPools(entry("new", `"min": 1, "max": 3`), entry("b", `"min": 1, "max": 2, "setup_script": "b.sh"`))
	c.edit(next)
	c.output()
	c.must(c.manager(c.d).Upgrade(t.Context(), packages(t, "1.0"), c.fleet, true))
	wantError(t, fmt.Errorf("%s", c.output()), "would add the pool new, with 1..3 machines", "would remove the pool a",
		"would change the pool b: 1..2 machines instead of 1\n", "would drain and delete instance")
	c.expect("default 1 has 1, a 1..2 has 1, b 1 has 1")
	if gone := c.upgradeTo(next); !slices.Equal(gone, []string{"agent a"}) {
		t.Errorf("the removal of a has replaced %q", gone)
	}
	c.expect("default 1 has 1, new 1..3 has 1, b 1..2 has 1")
	m := c.manager(c.d)
	if templates, err := m.blueprint.templates(t.Context()); err != nil || len(templates) != 4 {
		t.Errorf("got %d templates, %v, want one for the control instances and one for each pool", len(templates), err)
	}
	if objects, err := m.store.objects(t.Context(), c.d.packagesBucket()); !strings.Contains(fmt.Sprint(objects), "setup/") {
		t.Errorf("the script of b is gone: %q, %v", objects, err)
	}
}

func TestAnUpgradeKeepsAScaleUnlessTheFileHasNewNumbers(t *testing.T) {
	c := newPooled(t, withPools(largePool))
	wantError(t, c.resize("lrage", 0, 1), `no pool "lrage", but only default, large`)
	wantError(t, c.resize("", 0, 999), "would add up to 1001")
	c.must(c.resize("large", 0, 5))
	c.create(c.d)
	c.upgradeTo(withPools(largePool))
	c.expect("default 0 has 0, large 0..5 has 0")
	c.upgradeTo(withPools(strings.Replace(largePool, ": 2", ": 3", 1)))
	c.expect("default 0 has 0, large 0..3 has 0")
}

func TestAMisspelledKeyRemovesNoPool(t *testing.T) {
	c := newPooled(t, withPools(largePool))
	c.edit(`, "node_pools": [` + largePool + `]`)
	wantError(t, c.manager(c.d).Upgrade(t.Context(), packages(t, "1.0"), c.fleet, false), `"node_pools"`, `"pools": []`)
	_, err := c.manager(c.d).Create(t.Context(), packages(t, "1.0"), false)
	wantError(t, err, `"node_pools"`)
	c.expect("default 0 has 0, large 0..2 has 0")
	c.upgradeTo(`, "comment": "none", "pools": []`)
	c.expect("default 0 has 0")
}

func TestNoMachineIsMadeFromAFileWithAMisspelledKey(t *testing.T) {
	c := newPooled(t, "")
	c.edit(`, "egress_denny": ["203.0.113.0/24"]`)
	const want = "did you mean egress_deny? Correct it, or write _egress_denny"
	wantError(t, c.manager(c.d).Upgrade(t.Context(), packages(t, "1.0"), c.fleet, false), want)
	_, err := c.manager(c.d).Create(t.Context(), packages(t, "1.0"), false)
	wantError(t, err, want)
	c.upgradeTo(`, "_spot": true, "note": "for the crawlers"`)
}

// Release 1.4.0 has written no poolsFile, and has given its agents no labelPool.
func TestAClusterFromBeforePoolsIsUpgraded(t *testing.T) {
	for more, want := range map[string]string{"": "default 1..2 has 1", withPools(largePool): "default 1..2 has 1, large 0..2 has 0"} {
		c := newPooled(t, `, "number_of_nodes": 4`)
		store := c.manager(c.d).store
		c.must(store.remove(t.Context(), c.d.controlBucket(), poolsFile))
		for _, i := range c.Instances() {
			c.must(c.label(i.Name, labelTemplate, "01040000"))
			c.must(c.label(i.Name, labelPool, ""))
		}
		c.must(c.resize("", 1, 2))
		c.edit(more)
		c.create(c.d)
		// This is called after each change.
		var watch context.CancelFunc = func() {
			old := slices.ContainsFunc(c.Instances(), func(i *compute.Instance) bool {
				return i.Labels[labelRole] == roleControl && i.Labels[labelTemplate] == "01040000"
			})
			if _, written := c.Creators(c.d.controlBucket())[poolsFile]; written && old {
				t.Error("the pools were written while an old Scaler could lead")
			}
		}
		c.changed.Store(&watch)
		if gone := c.upgradeTo(more); len(gone) != 4 {
			t.Errorf("replaced %q, want all", gone)
		}
		c.expect(want)
		if stored, err := store.storedPools(t.Context()); err != nil || stored[0].Kind.CPUs != 2 {
			t.Errorf("got the pools %+v, %v", stored, err)
		}
	}
}

func TestAWaitForOnePoolIgnoresTheOthers(t *testing.T) {
	c := newPooled(t, withPools(entry("a", `"max": 1`), entry("b", `"max": 1`)))
	c.must(c.resize("a", 1, 1))
	c.must(c.resize("b", 1, 1))
	await := func(pool string) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m := c.manager(c.d)
		m.project.tell = func(string) {
			c.must(m.store.setScalerError(t.Context(), &ScalerError{Time: time.Now(), Text: "no quota " + pool, Lasting: true, Pool: "b"}))
		}
		looks := 0
		return m.AwaitAgents(ctx, watchedFleet{c.fleet, func() {
			if looks++; looks > 3 {
				cancel()
			}
		}}, pool)
	}
	c.must(await(api.DefaultPool))
	if err := await("a"); !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "no quota") {
		t.Errorf("got %v, want a wait until the end", err)
	}
	if err := await("b"); errors.Is(err, context.Canceled) || !strings.Contains(fmt.Sprint(err), "no quota") {
		t.Errorf("got %v, want the scaler's error", err)
	}
}

// A task that is submitted right after the wait must not be refused by the pool's old limits.
func TestAWaitLastsUntilTheClusterKnowsTheChange(t *testing.T) {
	c := newPooled(t, withPools(entry("a", `"max": 1`)))
	scaler := NewScaler(c.manager(c.d), c.fleet)
	c.must(scaler.Step(t.Context()))
	c.must(c.resize("a", 0, 2))
	looks := 0
	stepLate := func() {
		if looks++; looks == 2 {
			c.must(scaler.Step(t.Context()))
		}
	}
	c.must(c.manager(c.d).AwaitAgents(t.Context(), watchedFleet{c.fleet, stepLate}, "a"))
	if got := poolIn(c.fleet.pools, "a").Max; got != 2 {
		t.Errorf("the cluster has the maximum %d after the wait, want 2", got)
	}
}

// watchedFleet calls look whenever the nodes are listed.
type watchedFleet struct {
	*fleet
	look func()
}

func (f watchedFleet) Nodes(ctx context.Context) ([]api.Node, error) {
	f.look()
	return f.fleet.Nodes(ctx)
}

func TestMachinesThatFollowTheQueueHoldNoWait(t *testing.T) {
	limits := &Scale{Min: 1, Max: 4}
	for c, want := range map[*census]bool{
		{scale: limits, ready: 1, starting: 2, leaving: 1}: true,
		{scale: limits, starting: 1}:                       false,
		{scale: limits, ready: 4, leaving: 1}:              false,
		{scale: limits, ready: 1, leaving: 1, old: 1}:      false,
	} {
		if c.done() != want {
			t.Errorf("%s: want done to be %v", c, want)
		}
	}
	all := []*Instance{{Role: roleControl}, {Role: roleAgent, Pool: "a"}, {Role: roleAgent, Pool: "b"}}
	awaited := withoutExtras(all, []*Scale{{Kind: Kind{Name: "a"}, Max: 1}, {Kind: Kind{Name: "b"}, Min: 1, Max: 1}}, nil)
	if len(awaited) != 2 || awaited[1].Pool != "b" {
		t.Errorf("create waits for %d machines, want the control instance and that of b", len(awaited))
	}
}

func TestAFailedSetupHaltsOnlyItsPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d, p := newSimulation(t, 1), deployment(t, withPools(entry("a", `"min": 1, "max": 2`))), packages(t, "1.0")
		s.change(func() { s.idle, s.steady = true, true })
		upgrade := func(ctx context.Context, m *Manager, f Fleet) error { return m.Upgrade(ctx, p, f, false) }
		expect := func(machineType string, halted bool) {
			t.Helper()
			s.once(d, func(ctx context.Context, m *Manager, f Fleet) error {
				scales, err := m.store.scales(ctx)
				if a := scaleOf(scales, "a"); a.Kind.MachineType != machineType || (a.Halt != nil) != halted {
					t.Errorf("got the type %s and the halt %v, want %s", a.Kind.MachineType, a.Halt, machineType)
				}
				return errors.Join(err, m.AwaitAgents(ctx, f, api.DefaultPool))
			})
		}
		setUp := func(script string) {
			if err := os.WriteFile(filepath.Join(filepath.Dir(d.Path), "a.sh"), []byte("#!/bin/sh\n"+script), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s.once(d, (&scripted{s, d, p}).create)
		d = reread(t, d, withPools(`{"name": "a", "machine_type": "e2-standard-8", "min": 1, "max": 2, "setup_script": "a.sh"}`))
		setUp(failsOnAgents)
		wantError(t, s.try(d, upgrade), "exit status 3")
		s.pass(time.Minute)
		expect("e2-standard-4", true)
		setUp("succeed")
		s.once(d, upgrade)
		expect("e2-standard-8", false)
	})
}

func TestARestoreKeepsThePools(t *testing.T) {
	c := newPooled(t, withPools(entry("a", `"min": 1, "max": 1`)))
	c.must(c.resize("a", 1, 3))
	lost := loseCluster(c.cloud, c.d)
	lost.boot(nil)
	_, err := lost.restore(t.Context(), "", time.Minute, false)
	c.must(err)
	c.expect("default 0 has 0, a 1..3 has 1")
}

func TestScalingTwoPoolsAtOnceLosesNeitherChange(t *testing.T) {
	c := newPooled(t, withPools(entry("a", `"max": 1`), entry("b", `"max": 1`)))
	other := sync.OnceValue(func() error { return c.resize("b", 0, 3) })
	c.must(c.manager(c.d).store.changeScales(t.Context(), func(all []*Scale) ([]*Scale, error) {
		scaleOf(all, "a").Max = 2
		return all, other()
	}))
	c.expect("default 0 has 0, a 0..2 has 0, b 0..3 has 0")
}

func TestAnUpgradeNamesWhatHoldsARemovedPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d, p := newSimulation(t, 1), deployment(t, withPools(entry("a", `"min": 1, "max": 1`))), packages(t, "1.0")
		s.change(func() { s.idle, s.steady = true, true })
		s.once(d, (&scripted{s, d, p}).create)
		b := s.open(roleAgent, sandbox{noRoom: true})
		machine := b.on.Name
		d = reread(t, d, withPools())
		upgrade := func(ctx context.Context, m *Manager, f Fleet) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
			defer cancel()
			return m.Upgrade(ctx, p, f, false)
		}
		wantError(t, s.try(d, upgrade), "draining the removed pool a", "ecsctl nodes drain --move "+machine, "stay until they end")
		s.change(func() { b.noRoom = false })
		s.once(d, upgrade)
		s.expect(3, 0)
	})
}
