package gce

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gcefake "ecs/test/fake/gce"
)

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got the error %v, want %q in it", err, part)
		}
	}
}

func (c *cloud) create(d *Deployment) {
	c.t.Helper()
	if _, err := c.manager(d).Create(c.t.Context(), packages(c.t, "1.0"), false); err != nil {
		c.t.Fatalf("create: %v\n%s", err, c.output())
	}
}

func TestObstaclesAreFoundBeforeAnythingIsCreated(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*cloud)
		more    string
		want    []string
	}{
		"disks":        {nil, `, "number_of_nodes": 6`, []string{"SSD_TOTAL_GB", "300", "250", "iam-admin/quotas?project=demo-project"}},
		"large disks":  {nil, `, "disk_size_gb": 200`, []string{"SSD_TOTAL_GB", "600", "disk_size_gb"}},
		"large image":  {nil, `, "image": "projects/deeplearning-platform-release/global/images/family/common-gpu"`, []string{"100 GB", "Raise disk_size_gb"}},
		"addresses":    {func(c *cloud) { c.SetQuota("IN_USE_ADDRESSES", 4) }, `, "number_of_nodes": 4`, []string{"IN_USE_ADDRESSES", `"external_addresses": false`}},
		"a series":     {nil, `, "machine_type": "n2-standard-4"`, []string{"N2_CPUS"}},
		"all regions":  {func(c *cloud) { c.SetQuota("CPUS_ALL_REGIONS", 4) }, "", []string{"CPUS_ALL_REGIONS"}},
		"Spot":         {func(c *cloud) { c.SetQuota("PREEMPTIBLE_CPUS", 2) }, `, "number_of_nodes": 5, "spot": true`, []string{"PREEMPTIBLE_CPUS"}},
		"GPUs":         {nil, `, "machine_type": "g2-standard-4"`, []string{"GPUS_ALL_REGIONS"}},
		"no such type": {nil, `, "machine_type": "e2-standart-2"`, []string{"no zone of europe-west1 has the machine type e2-standart-2", "gcloud compute machine-types list"}},
		"no such zone": {nil, `, "zones": ["europe-west1-a", "europe-west1-b", "europe-west1-c"]`, []string{"has no zone europe-west1-a", "europe-west1-d"}},
		"no image":     {nil, `, "image": "projects/debian-cloud/global/images/family/debian-31"`, []string{"debian-31", "gcloud compute images list"}},
		"architecture": {nil, `, "image": "projects/debian-cloud/global/images/family/debian-13-arm64"`, []string{"ARM64", "X86_64"}},
		"a policy":     {(*cloud).ForbidExternalAddresses, "", []string{"constraints/compute.vmExternalIpAccess", `"external_addresses": false`}},
		"all at once": {func(c *cloud) {
			c.ForbidExternalAddresses()
			c.Deny("compute.firewalls.create", "compute.instances.create", "storage.buckets.create")
		}, `, "number_of_nodes": 20, "api_credentials": "missing"`,
			[]string{"htpasswd", "vmExternalIpAccess", "compute.firewalls.create", "compute.instances.create",
				"--role roles/compute.securityAdmin",
				"--role roles/compute.instanceAdmin.v1", "--role roles/storage.admin", "SSD_TOTAL_GB", "IN_USE_ADDRESSES", " CPUS "}},
	} {
		t.Run(name, func(t *testing.T) {
			cloud := newCloud(t, gcefake.Config{})
			if c.prepare != nil {
				c.prepare(cloud)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			for _, dryRun := range []bool{true, false} {
				_, err := cloud.manager(deployment(t, c.more)).Create(ctx, packages(t, "1.0"), dryRun)
				wantError(t, err, c.want...)
			}
			if left := cloud.Leftovers(); len(left) > 0 {
				t.Errorf("%d resources were created", len(left))
			}
		})
	}
}

func setRegion(t *testing.T, d *Deployment, region string) {
	t.Helper()
	d.Region = region
	if err := d.completeSubnet(); err != nil {
		t.Fatal(err)
	}
}

func TestZonesAreThoseWithTheMachineType(t *testing.T) {
	for machineType, want := range map[string][]string{
		"t2a-standard-2": {"us-central1-a", "us-central1-b", "us-central1-f"},
		"e2-standard-2":  {"us-central1-a", "us-central1-b", "us-central1-c"},
	} {
		c, d := newCloud(t, gcefake.Config{}), deployment(t, `, "machine_type": "`+machineType+`"`)
		setRegion(t, d, "us-central1")
		c.create(d)
		var zones []string
		for _, i := range c.Instances() {
			zones = append(zones, last(i.Zone))
		}
		if !slices.Equal(zones, want) {
			t.Errorf("%s: got machines in %v, want %v", machineType, zones, want)
		}
		all, err := c.manager(d).Inspect(t.Context())
		if i := slices.IndexFunc(all, func(s Status) bool { return s.Missing || strings.HasPrefix(s.State, "differs") }); err != nil || i >= 0 {
			t.Errorf("%s: got %v, %v, want inspect to expect the same zones", machineType, all, err)
		}
	}
	c, d := newCloud(t, gcefake.Config{}), deployment(t, `, "machine_type": "t2a-standard-2"`)
	setRegion(t, d, "us-central1")
	d.Zones = []string{"us-central1-a", "us-central1-b", "us-central1-c"}
	_, err := c.manager(d).Create(t.Context(), packages(t, "1.0"), false)
	wantError(t, err, "us-central1-c has no machine type t2a-standard-2", "us-central1-f")
}

// us-central1-c has no machines of the new type, but an old control node that still gets requests.
func TestTheLoadBalancerKeepsAZoneUntilItsControlNodeIsReplaced(t *testing.T) {
	c, d := newCloud(t, gcefake.Config{}), deployment(t, "")
	setRegion(t, d, "us-central1")
	c.create(d)
	d.MachineType, d.Image = "t2a-standard-2", defaultImage+"-arm64"
	c.create(d)
	if said := c.output(); strings.Contains(said, "changed backend service") {
		t.Errorf("the load balancer has lost a control node:\n%s", said)
	}
	if err := c.manager(d).Upgrade(t.Context(), packages(t, "1.0"), newFleet(c.manager(d)), false); err != nil {
		t.Fatal(err)
	}
	said := c.output()
	if changed := strings.Index(said, "changed backend service"); changed < strings.LastIndex(said, "deleted instance") {
		t.Errorf("want the load balancer to change after the last old machine is gone:\n%s", said)
	}
}

func TestAnUpgradeMovesNewAgentsToTheZonesOfTheirMachineType(t *testing.T) {
	c, d := newCloud(t, gcefake.Config{}), deployment(t, "")
	setRegion(t, d, "us-central1")
	c.create(d)
	d.MachineType, d.Image = "t2a-standard-2", defaultImage+"-arm64"
	m := c.manager(d)
	if err := m.Upgrade(t.Context(), packages(t, "1.0"), newFleet(c.manager(d)), false); err != nil {
		t.Fatal(err)
	}
	if agents, err := m.Scale(t.Context()); err != nil || !slices.Equal(agents.Zones, m.d.Zones) {
		t.Errorf("got %+v, %v; want the zones %v", agents, err, m.d.Zones)
	}
}

func TestMachinesWithGPUsAreNotMigrated(t *testing.T) {
	c := newCloud(t, gcefake.Config{Quotas: map[string]float64{"GPUS_ALL_REGIONS": 3, "NVIDIA_L4_GPUS": 3, "CPUS_ALL_REGIONS": 0}})
	c.create(deployment(t, `, "machine_type": "g2-standard-4"`))
	if s := c.Instances()[0].Scheduling; s.OnHostMaintenance != "TERMINATE" || !*s.AutomaticRestart {
		t.Errorf("got %+v, want a machine that stops for maintenance and starts again", s)
	}
}

func TestMachinesWithoutExternalAddressesUseCloudNAT(t *testing.T) {
	c := newCloud(t, gcefake.Config{Quotas: map[string]float64{"IN_USE_ADDRESSES": 1}})
	c.ForbidExternalAddresses()
	c.create(deployment(t, `, "external_addresses": false`))
	if said := c.output(); !strings.Contains(said, "created router ecs") {
		t.Errorf("the machines have no way to the Internet:\n%s", said)
	}
	// The setting may have changed since the cluster was created.
	if err := c.manager(deployment(t, "")).Remove(t.Context(), false); err != nil || len(c.Leftovers()) > 0 {
		t.Errorf("got %v, and left over: %v", err, c.Leftovers())
	}
}

// The check before the changes can't see the policy here, so the refusal itself must be clear.
func TestARefusalByPolicyIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cloud, m := quietCloud(t, gcefake.Config{})
		cloud.ForbidExternalAddresses()
		cloud.Deny("orgpolicy.policy.get")
		begin := time.Now()
		_, err := m().Create(t.Context(), packages(t, "1.0"), false)
		wantError(t, err, "create instance ecs-control-first", `"external_addresses": false`)
		if took := time.Since(begin); took > time.Minute {
			t.Errorf("the error came after %s", took)
		}
	})
}

// quietCloud returns a fake for simulated time, and a function that returns a new manager.
func quietCloud(t *testing.T, cfg gcefake.Config) (*gcefake.Server, func() *Manager) {
	t.Helper()
	cloud, err := gcefake.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cloud.Close)
	p, d := &process{api: cloud, ctx: t.Context()}, deployment(t, "")
	p.left.Store(1 << 40)
	return cloud, func() *Manager {
		copied := *d
		return New(p.clients(t), &copied, func(string) {})
	}
}

func TestNewAndDeletedAccountsAreNoLackOfPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cloud, m := quietCloud(t, gcefake.Config{AccountDelay: 40})
		for range 2 {
			if _, err := m().Create(t.Context(), packages(t, "1.0"), false); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if err := m().Remove(t.Context(), false); err != nil || len(cloud.Leftovers()) > 0 {
					t.Fatalf("got %v, and left over: %v", err, cloud.Leftovers())
				}
			}
		}
		if _, err := m().Create(t.Context(), packages(t, "1.0"), false); err != nil {
			t.Fatal(err)
		}
		cloud.Deny("iam.serviceAccounts.delete")
		begin := time.Now()
		wantError(t, m().Remove(t.Context(), false), "remove service account", "--role roles/iam.serviceAccountAdmin")
		if took := time.Since(begin); took > time.Minute {
			t.Errorf("a real lack of permission was reported after %s", took)
		}
	})
}

func TestScaleChecksTheQuotasFirst(t *testing.T) {
	c, d := newCloud(t, gcefake.Config{}), deployment(t, `, "number_of_nodes": 4`)
	c.create(d)
	scale := func(min, max int, dryRun bool) error {
		return c.manager(d).SetAgents(t.Context(), Scale{Min: min, Max: max}, dryRun)
	}
	wantError(t, scale(5, 5, true), "SSD_TOTAL_GB")
	wantError(t, scale(5, 5, false), "SSD_TOTAL_GB")
	if now, err := c.manager(d).Scale(t.Context()); err != nil || now.Max != 1 {
		t.Errorf("got the scale %v, %v after a refusal, want 1", now, err)
	}
	// The scaler uses the machine type of the last upgrade, and not that in the file.
	d.MachineType = "n2-standard-16"
	c.output()
	if err := scale(2, 10, false); err != nil {
		t.Errorf("a minimum that fits was refused: %v", err)
	}
	if said := c.output(); !strings.Contains(said, "warning") || !strings.Contains(said, "SSD_TOTAL_GB") {
		t.Errorf("got %q, want a warning that the maximum does not fit", said)
	}
	c.ForbidExternalAddresses()
	c.SetQuota("CPUS", 0)
	if err := scale(0, 0, false); err != nil {
		t.Errorf("fewer machines were refused: %v", err)
	}
}

func TestUpgradeChecksTheQuotasFirst(t *testing.T) {
	c, d := newCloud(t, gcefake.Config{}), deployment(t, `, "number_of_nodes": 5`)
	c.create(d)
	upgrade := func(version string) error { return c.manager(d).Upgrade(t.Context(), packages(t, version), nil, true) }
	if err := upgrade("1.0"); err != nil {
		t.Errorf("an upgrade that replaces nothing was refused: %v", err)
	}
	wantError(t, upgrade("2.0"), "SSD_TOTAL_GB") // for the control machine that is there twice for a while
	c.SetQuota("SSD_TOTAL_GB", 300)
	d.MachineType = "e2-standard-4" // 20 CPUs in the end
	if err := upgrade("2.0"); err != nil {
		t.Errorf("an upgrade that fits was refused: %v", err)
	}
	c.SetQuota("CPUS", 19)
	wantError(t, upgrade("2.0"), " CPUS ")
}
