package simulation_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/internal/backupfile"
	"ecs/internal/objectstore/storetest"
	"ecs/ops/backup"
	"ecs/proto/api"
	"ecs/test/harness/scale"
	"ecs/test/simulation"
)

// TestARefusedCredentialStaysRefused changes keys at random through faults and restores, and keeps sending every
// credential that was ever issued to every node. A node may accept one that it has refused only after an extension,
// or if the reason had not reached the store before a restore.
func TestARefusedCredentialStaysRefused(t *testing.T) {
	t.Parallel()
	first, last := uint64(1), uint64(scale.Of(1, max(1, *seeds/10)))
	if *seed != 0 {
		first, last = *seed, *seed
	}
	for s := first; s <= last; s++ {
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			t.Parallel()
			o := simulation.Options{Seed: s, Agents: 1, SnapshotEntries: 16, RealKeys: true}
			withHourlyBackups(t, o, func(c backedUp) {
				r := &keyRun{backedUp: c, rng: rand.New(rand.NewPCG(s, 2)), extendedAt: map[string]time.Time{},
					seen: map[string]int{}}
				r.run(s)
			})
		})
	}
}

// keyRun is one run of the simulation of keys.
type keyRun struct {
	backedUp
	rng         *rand.Rand
	credentials []*credential
	extendedAt  map[string]time.Time // when an admin last asked for another expiry, by key
	history     []string

	mu   sync.Mutex     // for concurrent probes
	seen map[string]int // how often each event has happened
}

// keyChange is a change of a random key.
type keyChange struct {
	name string
	do   func() error
}

// nodeFault is a failure of a control node.
type nodeFault struct {
	name string
	do   func() (repair func())
}

func (r *keyRun) run(seed uint64) {
	defer func() {
		if r.T.Failed() {
			r.T.Logf("seed %d:\n%s\n%v", seed, strings.Join(r.history, "\n"), r.seen)
		}
	}()
	wanted := []string{
		"an extended key is accepted again", "a change has not reached the store", "a node starts from a snapshot",
		"restore the newest backup", "restore an older backup",
	}
	for round := range uint64(scale.Of(2, 4)) {
		changes, faults := shuffled(r.rng, r.changes()), shuffled(r.rng, r.faults())
		for i, change := range changes {
			fault := faults[i%len(faults)]
			r.changeAround(change, fault)
			wanted = append(wanted, change.name, fault.name)
		}
		r.loseCluster()
		r.restore((seed+round)%2 == 0)
	}
	for _, kind := range []string{"secret", "session"} {
		for _, s := range []standing{isPresent, isInOverlap} {
			wanted = append(wanted, fmt.Sprintf("a %s that %s is accepted", kind, s))
		}
		for _, s := range []standing{isRevoked, isReplaced, isPastExpiry} {
			wanted = append(wanted, fmt.Sprintf("a %s that %s is refused", kind, s))
		}
	}
	for _, event := range wanted {
		if r.seen[event] == 0 {
			r.T.Errorf("the run proves too little, because this has not happened: %s", event)
		}
	}
}

func shuffled[T any](rng *rand.Rand, all []T) []T {
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (r *keyRun) note(event string) {
	r.seen[event]++
	r.history = append(r.history, time.Now().Format("04:05.000 ")+event)
}

// seconds returns a random time between two numbers of seconds.
func (r *keyRun) seconds(least, most int) time.Duration {
	return time.Duration(least+r.rng.IntN(most-least+1)) * time.Second
}

func (r *keyRun) leader() *simulation.Control {
	r.Until(time.Minute, "a leader", func() bool { return r.Leader() != nil })
	return r.Leader()
}

// changeAround makes a change just before a fault or during it.
func (r *keyRun) changeAround(change keyChange, fault nodeFault) {
	before := r.rng.IntN(2) == 0
	if before {
		r.insist(change)
	}
	repair := fault.do()
	r.note(fault.name)
	r.probe()
	if !before {
		r.insist(change)
	}
	r.probeFor(r.seconds(1, 5))
	repair()
	r.probe()
}

// insist repeats a change until it is confirmed. An attempt that fails may still take effect.
func (r *keyRun) insist(change keyChange) {
	began := time.Now()
	for err := change.do(); err != nil; err = change.do() {
		if time.Since(began) > 2*time.Minute {
			r.T.Fatalf("%s: %v", change.name, err)
		}
		r.probeFor(time.Second)
	}
	r.note(change.name)
	r.probe()
}

// as calls the leader once with a key.
func (r *keyRun) as(key, secret string, call func(context.Context, *api.Client) (*api.Key, error)) error {
	leader := r.leader()
	ctx, cancel := context.WithTimeout(r.T.Context(), 3*time.Second)
	defer cancel()
	k, err := call(ctx, r.Client.APIAs(leader, key, secret))
	if err == nil && k.Secret != "" {
		r.issued(leader, k)
	}
	return err
}

func (r *keyRun) asAdmin(call func(context.Context, *api.Client) (*api.Key, error)) error {
	return r.as(simulation.Admin, simulation.Secret, call)
}

// pick returns a random secret with a standing, or nil.
func (r *keyRun) pick(wanted standing) *credential {
	sn := r.leader().Snapshot()
	for _, c := range shuffled(r.rng, slices.Clone(r.credentials)) {
		if now, _ := c.in(sn); now == wanted && c.session == nil && c.hash == sn.Key(c.key).Hash {
			return c
		}
	}
	return nil
}

// validSecret returns the present secret of a random valid key, which it creates if there is none.
func (r *keyRun) validSecret() *credential {
	if c := r.pick(isPresent); c != nil {
		return c
	}
	first := len(r.credentials)
	r.insist(keyChange{"create a key", r.creation(0)})
	return r.credentials[first]
}

func (r *keyRun) changes() []keyChange {
	return []keyChange{
		{"create a key", r.creation(0)},
		{"create a key that expires", r.creation(r.seconds(10, 90))},
		{"revoke a key", r.revoke},
		{"an admin rotates a key", r.rotation(false, 0)},
		{"an admin rotates a key with an overlap", r.rotation(false, r.seconds(5, 90))},
		{"a key rotates itself", r.rotation(true, 0)},
		{"a key rotates itself with an overlap", r.rotation(true, r.seconds(5, 20))},
		{"shorten a key's life", func() error { return r.setExpiry(r.validSecret().key, r.seconds(1, 20)) }},
		{"extend an expired key", r.extend},
	}
}

func (r *keyRun) creation(life time.Duration) func() error {
	return func() error {
		return r.asAdmin(func(ctx context.Context, admin *api.Client) (*api.Key, error) {
			return admin.MakeKey(ctx, api.KeyRequest{Role: api.RoleRun, ExpiresIn: api.Duration(life)})
		})
	}
}

func (r *keyRun) revoke() error {
	key := r.validSecret().key
	return r.asAdmin(func(ctx context.Context, admin *api.Client) (*api.Key, error) { return admin.RevokeKey(ctx, key) })
}

func (r *keyRun) rotation(byItself bool, overlap time.Duration) func() error {
	return func() error {
		c := r.validSecret()
		rotate := func(ctx context.Context, caller *api.Client) (*api.Key, error) {
			return caller.RotateKey(ctx, c.key, api.KeyRotation{Overlap: api.Duration(overlap)})
		}
		if byItself {
			return r.as(c.key, c.secret, rotate)
		}
		return r.asAdmin(rotate)
	}
}

func (r *keyRun) setExpiry(key string, life time.Duration) error {
	return r.asAdmin(func(ctx context.Context, admin *api.Client) (*api.Key, error) {
		r.extendedAt[key] = time.Now()
		return admin.UpdateKey(ctx, key, api.KeyChange{"expires_in": api.Duration(life)})
	})
}

// extend lets a key expire first, if none has.
func (r *keyRun) extend() error {
	c := r.pick(isPastExpiry)
	if c == nil {
		c = r.validSecret()
		if err := r.setExpiry(c.key, time.Second); err != nil {
			return err
		}
	}
	r.probeFor(2 * time.Second)
	return r.setExpiry(c.key, r.seconds(20, 200))
}

// faults leave a majority of the nodes connected.
func (r *keyRun) faults() []nodeFault {
	anyNode := func() *simulation.Control { return r.Controls[r.rng.IntN(len(r.Controls))] }
	return []nodeFault{
		{"crash the leader", func() func() { return r.crash(r.leader()) }},
		{"crash a node", func() func() { return r.crash(anyNode()) }},
		{"isolate the leader", func() func() { return r.isolate(r.leader()) }},
		{"isolate a node", func() func() { return r.isolate(anyNode()) }},
		{"restart a node in isolation", func() func() {
			n := anyNode()
			heal := r.isolate(n)
			restart := r.crash(n)
			restart()
			return heal
		}},
	}
}

func (r *keyRun) crash(n *simulation.Control) (restart func()) {
	n.Crash()
	return func() {
		if n.HasSnapshot() {
			r.note("a node starts from a snapshot")
		}
		n.Restart()
	}
}

// isolate cuts a node off from the other control nodes, but not from the callers.
func (r *keyRun) isolate(n *simulation.Control) (heal func()) {
	for _, other := range others(r.Cluster, n) {
		r.Net.Cut(n.Name(), other.Name())
	}
	return r.Net.HealAll
}

// loseCluster ends all control nodes after two revocations, of which only the first one reaches the store.
func (r *keyRun) loseCluster() {
	for range 2 {
		r.insist(keyChange{"create a key", r.creation(0)})
	}
	r.backUp()
	r.insist(keyChange{"revoke a key", r.revoke})
	r.awaitSaved(time.Minute, r.changeASecret(simulation.Admin))
	r.store.Fail(storetest.Down)
	r.insist(keyChange{"revoke a key while the store is down", r.revoke})
	for _, n := range r.Controls {
		n.Crash()
	}
	r.store.Fail(nil)
}

// restore replaces the lost control nodes with three new ones.
func (r *keyRun) restore(newest bool) {
	listed := r.listed()
	chosen := r.read(listed[0])
	r.inherit(chosen.State)
	if newest {
		r.note("restore the newest backup")
	} else {
		chosen = r.olderBackup(listed[1:])
		r.note("restore an older backup")
	}
	r.must(chosen.KeepRevocations(r.T.Context(), r.store, r.private))
	var archive bytes.Buffer
	r.must(chosen.Archive(&archive))
	merged, err := simulation.ReadSnapshot(archive.Bytes())
	r.must(err)

	restored := r.Restore(merged)
	r.Replace(restored)
	restored.Start()
	r.probeFor(4 * time.Second)
	r.Ready(2*time.Minute, 1)
	r.AddControl()
	r.AddControl()
	r.probe()
	r.Ready(2*time.Minute, 3)
	r.probe()
}

// olderBackup returns a random backup in which a refused credential is still valid.
func (r *keyRun) olderBackup(listed []backupfile.Entry) *backup.Contents {
	for _, e := range shuffled(r.rng, listed) {
		older := r.read(e)
		for _, c := range r.credentials {
			if now, _ := c.in(older.State); now.isValid() && c.inherited.why != "" {
				return older
			}
		}
	}
	r.T.Fatal("the run proves too little, because no older backup would accept a refused credential")
	return nil
}

func (r *keyRun) read(e backupfile.Entry) *backup.Contents {
	content := e.Open(r.T.Context(), r.store)
	defer content.Close()
	files, err := backupfile.Read(content, r.private)
	r.must(err)
	saved, err := backup.Parse(files)
	r.must(err)
	return saved
}
