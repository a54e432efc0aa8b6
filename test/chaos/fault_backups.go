package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"ecs/internal/backupfile"
	"ecs/proto/api"
	"ecs/test/chaos/check"
)

// replacedWithin is how long a fault of a backup waits for the replacement. A leader begins that within 20 s. If it is
// killed then, the next leader waits another 20 s for that backup.
const replacedWithin = 50 * second

// fullStore is a fault that the backups' lane causes, because it needs a backup that holds results.
var fullStore = fault{
	kind: "the object store is full, also for backups", low: second, high: 4 * second, make: fillStore,
}

// backupFaults affect the newest backup.
var backupFaults = []fault{
	backupFault("is deleted", func(o backupObjects) error {
		return errors.Join(o.remove(o.entry), o.remove(o.stream))
	}),
	backupFault("loses its folder", func(o backupObjects) error { return o.remove(o.stream) }),
	backupFault("is cut", func(o backupObjects) error {
		return o.change(o.stream, o.stream, func(data []byte) []byte { return data[:1000] })
	}),
	backupFault("has a wrong byte", func(o backupObjects) error { return o.change(o.stream, o.stream, o.flip) }),
	backupFault("has a wrong entry", func(o backupObjects) error { return o.change(o.entry, o.entry, o.flip) }),
	backupFault("is replaced by an older one", func(o backupObjects) error {
		return o.change(o.olderStream, o.stream, func(data []byte) []byte { return data })
	}),
}

// backupObjects has the names of the newest backup's objects, and changes objects past the server's faults.
type backupObjects struct {
	c                          *cluster
	rng                        *rand.Rand
	entry, stream, olderStream string
}

func (o backupObjects) remove(name string) error { return o.c.objects.Delete(name) }

// change writes what edit makes of one object into another, or into the same.
func (o backupObjects) change(from, to string, edit func([]byte) []byte) error {
	data, err := o.c.objects.Object(from)
	if err != nil {
		return err
	}
	return o.c.objects.Put(to, edit(data))
}

func (o backupObjects) flip(data []byte) []byte {
	data[o.rng.IntN(len(data))] ^= 1
	return data
}

func streamOf(e backupfile.Entry) string {
	return e.Folder(nil).Path + "/" + backupfile.Stream + ".000000"
}

// backupFault returns a fault that harms a new backup. Half of the time nobody asks about the backups afterwards, so
// that the cluster has to notice the fault by itself.
func backupFault(how string, harm func(backupObjects) error) fault {
	cause := func(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
		w := n.c.backups
		older, err := w.backUp(ctx)
		if err != nil {
			return nil, err
		}
		e, err := w.backUp(ctx)
		if err != nil {
			return nil, err
		}
		entry := fmt.Sprintf("%s/%s/%s.json", e.Cluster, backupfile.CatalogFolder, e.ID)
		if err := harm(backupObjects{n.c, b.rng, entry, streamOf(e), streamOf(older)}); err != nil {
			return nil, err
		}
		w.harmed[e.ID] = "it " + how
		if b.rng.IntN(2) == 0 {
			w.askDoctor(ctx, n.c.anyControl(b.rng))
		}
		w.askTest(ctx)
		return func() (string, error) { return e.ID + w.awaitReplacement(ctx), nil }, nil
	}
	return fault{kind: "a backup " + how, low: second / 10, high: second, make: cause}
}

// awaitReplacement waits until the cluster has replaced a lost backup, and then removes that one as an admin would. It
// returns a remark for people.
func (w *backupWork) awaitReplacement(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, replacedWithin)
	defer cancel()
	err := w.c.throughAny(ctx, "a new backup", func(ctx context.Context, client *api.Client) (bool, error) {
		status, err := client.Cluster(ctx)
		if err != nil || status.Backups.Missing == 0 || status.Backups.Problem != "" {
			return false, err
		}
		_, err = client.RemoveBackups(ctx, api.BackupChoice{Missing: true})
		return true, err
	})
	if err != nil {
		return " was not replaced in time"
	}
	w.seen.Replaced++
	return " was replaced"
}

// fillStore makes the store refuse all writes, and deletes a batch whose results the newest backup needs.
func fillStore(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
	c, w := n.c, n.c.backups
	batch, err := w.storeResults(ctx, fmt.Sprint("full-", b.rng.Uint64()))
	if err != nil {
		return nil, err
	}
	if _, err := w.backUp(ctx); err != nil {
		return nil, err
	}
	c.objects.SetFull(true)
	within, cancel := context.WithTimeout(ctx, check.FreedWithin)
	defer cancel()
	err = c.throughAny(within, "the deletion of "+batch, func(ctx context.Context, client *api.Client) (bool, error) {
		err := client.DeleteBatch(ctx, batch)
		if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			return false, err
		}
		left, err := w.objectsOf(batch)
		return len(left) == 0, err
	})
	w.seen.Freed[batch] = err == nil
	w.askDoctor(ctx, c.anyControl(b.rng))
	w.askTest(ctx)
	return func() (string, error) {
		c.objects.SetFull(false)
		return "batch " + batch + " was deleted", nil
	}, nil
}

// storeResults runs a small batch, and returns its ID once the store has a result of it.
func (w *backupWork) storeResults(ctx context.Context, key string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, batchWithin)
	defer cancel()
	command := []string{"beat", "100ms", "0", fmt.Sprint(len(longestOutput))}
	request := api.TaskRequest{Image: "chaos/beat:1", Command: command}
	request.Placement.Zones = controlZones // the agents for processes are there too
	batch, err := w.c.runBatch(ctx, api.BatchRequest{Task: patient(request)}, make([]api.BatchItem, 4), key)
	if err != nil {
		return "", err
	}
	return batch, until(ctx, "a stored result", func() bool {
		names, _ := w.objectsOf(batch) // the next round tries again
		return len(names) > 0
	})
}

func (c *cluster) anyControl(rng *rand.Rand) *node { return c.controls()[rng.IntN(len(controlZones))] }

// backupLane fills the store, and then causes every fault of backups once in random order, again and again. Between the
// faults it asks about the backups, which are then good.
func (m *nemesis) backupLane(ctx context.Context, rng *rand.Rand, over func() bool) {
	kinds := selected(backupFaults, m.only)
	fills := len(selected([]fault{fullStore}, m.only)) > 0
	cause := func(f fault, target string) {
		m.one(ctx, f, &node{c: m.c, name: target}, f.length(rng), rand.New(rand.NewPCG(rng.Uint64(), 0)))
		m.c.backups.askDoctor(ctx, m.c.anyControl(rng))
		m.c.backups.askTest(ctx)
		pauseFor(ctx, time.Second)
	}
	for (fills || len(kinds) > 0) && !over() && ctx.Err() == nil {
		if fills {
			cause(fullStore, check.StoreTarget)
		}
		for _, i := range rng.Perm(len(kinds)) {
			if over() || ctx.Err() != nil {
				return
			}
			cause(kinds[i], check.BackupsTarget)
		}
	}
}
