package gce

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/api/compute/v1"
	"google.golang.org/protobuf/proto"

	"ecs/control/auth"
	"ecs/control/state"
	apikeys "ecs/internal/access"
	"ecs/internal/backupfile"
	"ecs/internal/gce"
	"ecs/internal/objectstore"
	"ecs/internal/pki"
	"ecs/internal/version"
	"ecs/internal/wait"
	"ecs/ops/backup"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// lostCluster has lost its control instances. It still has one agent, and the backups backup-1 and
// backup-2. Its first admin key was revoked between the two.
type lostCluster struct {
	*cloud
	d               *Deployment
	m               *Manager
	public, private string
	ca              *pki.CA
	state           *state.Store
}

func (c *cloud) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%v\n%s", err, c.output())
	}
}

func newLostCluster(t *testing.T) *lostCluster {
	t.Helper()
	c, d := roomyCloud(t), deployment(t, `, "number_of_nodes": 4`)
	c.create(d)
	return loseCluster(c, d)
}

// loseCluster makes the backups of a cluster that exists, and deletes its control instances.
func loseCluster(whole *cloud, d *Deployment) *lostCluster {
	c := &lostCluster{cloud: whole, d: d}
	c.m = c.manager(c.d)
	first, err := c.d.Local().FirstKey()
	c.must(err)
	c.public, c.private, err = backupfile.NewKey()
	c.must(err)
	c.ca, err = pki.NewCA("ecs", time.Now())
	c.must(err)
	c.state = state.NewStore(state.Limits{})
	c.backUp(c.state, 1, state.Found{Cluster: "lost"}, state.UseLogVersion{LogVersion: version.Log},
		state.PutKey{Key: apikeys.Key{ID: first.Key, Hash: auth.HashSecret(first.Secret), Role: apikeys.Admin}},
		state.PutKey{Key: apikeys.Key{ID: "other", Hash: "x", Role: apikeys.Admin}})
	c.backUp(c.state, 2, state.RevokeKey{ID: first.Key})
	c.lose(roleControl)
	return c
}

func (c *lostCluster) lose(role string) {
	all, err := c.m.Instances(c.t.Context())
	c.must(err)
	for _, i := range ofRole(all, role) {
		c.must(c.m.machines.deleteInstance(c.t.Context(), i))
	}
}

// backUp applies commands to a state, and stores that as a leader does.
func (c *lostCluster) backUp(store *state.Store, index uint64, commands ...state.Command) {
	e := backupfile.Entry{ID: fmt.Sprint("backup-", index), Cluster: "lost", Name: "ecs", Time: time.Now(), Key: backupfile.Fingerprint(c.public), Index: index}
	entry := new(ecsv1.Entry)
	for _, cmd := range append(commands, state.BeginBackup{ID: e.ID, Kind: state.BackupInStore}) {
		entry.Commands = append(entry.Commands, state.ToWire(cmd, e.Time))
	}
	encoded, err := proto.Marshal(entry)
	c.must(err)
	_, err = store.Apply(index, encoded)
	c.must(err)
	files, err := backupfile.Keys{Authority: c.ca.CertPEM(), AuthorityKey: c.ca.KeyPEM(), Gossip: make([]byte, 32), Seal: make([]byte, 32)}.Files("")
	c.must(err)
	files = append(files, backupfile.File{Name: backupfile.State, Generate: func(w io.Writer) error { return store.Snapshot().Archive(w, 1) }})
	var sealed bytes.Buffer
	c.must(backupfile.Write(&sealed, c.public, e.Time, files))
	w := objectstore.NewUploader().Writer(c.t.Context(), "", e.Folder(c.m.results()), backupfile.Stream, 0)
	e.Bytes, err = sealed.WriteTo(w)
	c.must(errors.Join(err, w.Close(), backupfile.Catalog{Store: c.m.results(), Cluster: e.Cluster}.Add(c.t.Context(), e)))
}

func (c *cloud) label(name, key, value string) error {
	all := c.Instances()
	i := all[slices.IndexFunc(all, func(i *compute.Instance) bool { return i.Name == name })]
	i.Labels[key] = value
	p := c.manager(deployment(c.t, "")).project
	return p.change(c.t.Context(), "label "+name, func(string) (*compute.Operation, error) {
		return p.Compute.Instances.SetLabels(p.d.Project, last(i.Zone), name, &compute.InstancesSetLabelsRequest{Labels: i.Labels, LabelFingerprint: i.LabelFingerprint}).Do()
	})
}

// boot plays one attempt of the restoring instance, which ends with result. The returned function waits for the files that it got.
func (c *lostCluster) boot(result error) func() []backupfile.File {
	var got []backupfile.File
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	running.Go(func() {
		for ctx := c.t.Context(); got == nil && wait.Sleep(ctx, c.m.lookEvery) == nil; {
			order, _ := c.m.mailbox().Order(ctx)
			if !slices.Contains(c.names(), order.Instance) {
				continue
			}
			if c.m.mailbox().Receive(ctx, order, c.m.lookEvery, func(files []backupfile.File) error { got = files; return result }) == nil {
				_ = c.label(order.Instance, labelAuthority, gce.Authority([32]byte{1})) // the restore fails without it
			}
		}
	})
	return func() []backupfile.File { running.Wait(); return got }
}

func (c *lostCluster) restore(ctx context.Context, id string, within time.Duration, dryRun bool) (*Restoration, error) {
	r, err := c.manager(c.d).PlanRestore(ctx, packages(c.t, "1.0"), c.private, id)
	if err == nil {
		_, err = r.Run(ctx, within, dryRun)
	}
	return r, err
}

// haunted is a fleet that also lists lost agents.
type haunted struct {
	Fleet
	lost []api.Node
}

func (h *haunted) Nodes(ctx context.Context) ([]api.Node, error) {
	nodes, err := h.Fleet.Nodes(ctx)
	return append(nodes, h.lost...), err
}

func (h *haunted) Leave(_ context.Context, id string, force bool) (*api.Leaving, error) {
	h.lost = slices.DeleteFunc(h.lost, func(n api.Node) bool { return force && n.ID == id })
	return nil, nil
}

func TestARestoreGoesOnAfterACrashAtAnyChange(t *testing.T) {
	c := newLostCluster(t)
	survivor := c.names()[0]
	c.boot(nil)
	var r *Restoration
	c.interrupted(c.d, func(ctx context.Context, _ *Manager) (err error) {
		r, err = c.restore(ctx, "", time.Minute, false)
		return err
	})
	all, err := c.m.Instances(t.Context())
	if err != nil || len(all) != 4 || withName(all, survivor) == nil || slices.ContainsFunc(all, func(i *Instance) bool { return i.Founder || !c.d.isMachineName(i.Name) }) {
		t.Errorf("got %s, %v, want %s and three control instances, none of them a founder", namesOf(all), err, survivor)
	}
	for name := range c.Creators(c.d.controlBucket()) {
		if text, err := c.m.store.read(t.Context(), c.d.controlBucket(), name); err != nil || strings.Contains(string(text), c.public) || strings.Contains(string(text), "AGE-SECRET") {
			t.Errorf("%s has a key for backups (%v)", name, err)
		}
	}
	f := &haunted{Fleet: newFleet(c.m)}
	for _, name := range []string{"ecs-control-first", "ecs-agent-abcdef", survivor, "own-machine"} {
		f.lost = append(f.lost, api.Node{ID: name, Name: name, Status: "lost"})
	}
	if c.must(r.Finish(t.Context(), f)); len(f.lost) != 2 || f.lost[0].Name != survivor {
		t.Errorf("the cluster keeps %+v, want only the agents that may come back", f.lost)
	}
	left := slices.Sorted(maps.Keys(c.Creators(c.d.controlBucket())))
	if !slices.Equal(left, []string{poolsFile, scaleFile, settingsFile}) {
		t.Errorf("the control bucket has %v", left)
	}
	_, err = c.restore(t.Context(), "", time.Minute, false)
	wantError(t, err, "still has control nodes", "gcloud compute instances delete ecs-control-")
}

func TestTheOperatorHasAnAdminKeyAfterARestore(t *testing.T) {
	c := newLostCluster(t)
	// saveKey saves an admin key that is valid in one backup, and that a command changes in the next one.
	saveKey := func(id string, index uint64, later state.Command) func() {
		return func() {
			c.must(os.WriteFile(c.d.Local().KeyFile, []byte(id+":secret"), 0o600))
			key := apikeys.Key{ID: id, Hash: auth.HashSecret("secret"), Role: apikeys.Admin}
			c.backUp(c.state, index, state.PutKey{Key: key})
			c.backUp(c.state, index+1, later)
		}
	}
	expired := apikeys.Key{ID: "expired", Expiry: apikeys.Expiry{ExpiresAt: time.Now().Add(-time.Hour)}}
	for _, step := range []struct {
		what, id string
		keys     int
		prepare  func()
	}{
		{"later revoked", "backup-1", 3, func() {}},
		{"missing", "backup-1", 3, func() { c.must(os.Remove(c.d.Local().KeyFile)) }},
		{"valid", "backup-3", 3, saveKey("valid", 3, state.ExpireKeys{})},
		{"rotated", "backup-5", 5, saveKey("rotated", 5, state.RotateKey{ID: "rotated", Hash: auth.HashSecret("new")})},
		{"expired", "backup-7", 6, saveKey("expired", 7, state.UpdateKey{Key: expired, Fields: []string{apikeys.FieldExpiry}})},
	} {
		step.prepare()
		c.lose(roleControl)
		c.lose(roleAgent)
		got := c.boot(nil)
		_, err := c.restore(t.Context(), step.id, time.Minute, false)
		c.must(err)
		saved, err := backup.Parse(got())
		c.must(err)
		own, err := c.d.Local().FirstKey()
		c.must(err)
		if k := saved.State.Key(own.Key); k == nil || !k.Counts() || k.Hash != auth.HashSecret(own.Secret) || saved.State.KeyCount() != step.keys {
			t.Errorf("%s key: got %+v among %d keys", step.what, k, saved.State.KeyCount())
		}
	}
}

func TestAFailedRestoreSaysWhyAndCanBeRepeated(t *testing.T) {
	c := newLostCluster(t)
	_, err := c.restore(t.Context(), "", time.Nanosecond, false)
	wantError(t, err, "has not asked for the backup within", "ecsctl dep logs")
	_, err = c.restore(t.Context(), "backup-1", time.Minute, false)
	wantError(t, err, "still has control nodes")
	c.m.Anew = true
	_, err = c.m.Create(t.Context(), packages(t, "1.0"), false)
	wantError(t, err, "a restore is unfinished")

	first := c.boot(errors.New("the disk is full"))
	_, err = c.restore(t.Context(), "", time.Minute, false)
	wantError(t, err, "the disk is full")
	second := c.boot(nil)
	_, err = c.restore(t.Context(), "", time.Minute, false)
	if c.must(err); !bytes.Equal(backupfile.Get(first(), backupfile.State), backupfile.Get(second(), backupfile.State)) {
		t.Error("the second command has sent another state, with which the instance cannot continue")
	}
}

func TestALostClusterIsNotReplacedByAccident(t *testing.T) {
	c := newLostCluster(t)
	before := c.Leftovers()
	_, err := c.m.Create(t.Context(), packages(t, "1.0"), false)
	wantError(t, err, "ecsctl dep restore", "--new")
	_, err = c.restore(t.Context(), "", time.Minute, true)
	c.must(err)
	c.SetUnreachable("europe-west1-b", true)
	if _, err = c.restore(t.Context(), "", time.Minute, false); !Partial(err) {
		t.Errorf("got %v with an unreachable zone", err)
	}
	c.SetUnreachable("europe-west1-b", false)
	_, c.private, _ = backupfile.NewKey()
	_, err = c.restore(t.Context(), "", time.Minute, false)
	wantError(t, err, "another key")
	if after := c.Leftovers(); !slices.Equal(before, after) {
		t.Errorf("the project has changed from %v to %v", before, after)
	}
	c.m.Anew = true
	if _, err := c.m.Create(t.Context(), packages(t, "1.0"), false); err != nil || !slices.Contains(c.names(), c.d.founderName()) {
		t.Errorf("got %v, %v, want a founder", c.names(), err)
	}
}

func TestARestoreNamesImagesThatHaveLostLayers(t *testing.T) {
	c := newLostCluster(t)
	commands := []state.Command{state.Found{Cluster: "lost"}, state.UseLogVersion{LogVersion: version.Log}}
	for _, b := range []state.Blob{{ID: "image-a", Digest: "a", Bytes: 1}, {ID: "image-b", Digest: "b", Bytes: 1, Layers: []string{"a"}}} {
		commands = append(commands, state.BeginBlob{ID: b.ID}, state.FinishBlob{Blob: b})
	}
	c.backUp(state.NewStore(state.Limits{}), 3, append(commands, state.NameImage{ImageName: state.ImageName{Name: "app:1", Digest: "b"}})...)
	r, err := c.m.PlanRestore(t.Context(), packages(c.t, "1.0"), c.private, "")
	if c.must(err); !strings.Contains(r.Layers.DescribeBroken(), "app:1") {
		t.Errorf("got %+v", r.Layers)
	}
}

func TestARestoreReplacesTheMachineWhoseScriptHasFailed(t *testing.T) {
	c := newLostCluster(t)
	c.lose(roleAgent)
	c.d.Setup.Script = c.d.Path + ".sh"
	writeScript(t, c.d, "#!/bin/false")
	_, err := c.restore(t.Context(), "", time.Minute, false)
	wantError(t, err, "exit status 1", "run `ecsctl dep restore")

	writeScript(t, c.d, "#!/bin/true")
	c.boot(nil)
	_, err = c.restore(t.Context(), "", time.Minute, false)
	c.must(err)
	scale, err := c.m.Scale(t.Context())
	c.must(err)
	agents, err := c.m.project.Compute.InstanceTemplates.Get(c.d.Project, scale.Template).Do()
	c.must(err)
	c.must(c.d.Setup.load(c.d.Image))
	for _, i := range append(c.Instances(), &compute.Instance{Name: "a new agent", Metadata: agents.Properties.Metadata}) {
		if got := (&simulated{Instance: i}).attribute(attributeScript); got != c.d.Setup.object() {
			t.Errorf("%s has the script %s, want the corrected one", i.Name, got)
		}
	}
}
