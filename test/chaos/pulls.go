package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ecs/proto/api"
	"ecs/test/chaos/check"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	"ecs/test/images"
)

const (
	// pullItems is the size of a batch of a new image. Containers are slow, so it is small.
	pullItems = 4
	// nameFile is the file in which a new image has its own name.
	nameFile = "name"
)

// pullWork runs a batch of a new image whenever a fault of the registry or of the object store begins. No agent has
// that image, so each item depends on the source that fails.
type pullWork struct {
	c       *cluster
	hub     *hub
	busybox []byte // a tar
	images  atomic.Int64

	ctx     context.Context // It ends the batches' clients.
	stop    context.CancelFunc
	clients sync.WaitGroup
	mu      sync.Mutex
	all     []check.Batch
}

// newImage is an image that no agent has.
type newImage struct {
	ref  string
	name string // the content of its nameFile
}

// newPullWork starts the registry. The caller must call finish, unless there is an error.
func newPullWork(ctx context.Context, c *cluster) (*pullWork, error) {
	busybox, err := images.BusyboxTar(ctx)
	if err != nil {
		return nil, err
	}
	hub, err := c.startHub()
	if err != nil {
		hub.close()
		return nil, err
	}
	w := &pullWork{c: c, hub: hub, busybox: busybox}
	w.ctx, w.stop = context.WithCancel(ctx)
	return w, nil
}

func (w *pullWork) nextName() string { return fmt.Sprint("new-", w.images.Add(1)) }

// pushToRegistry puts a new image into the registry.
func (w *pullWork) pushToRegistry() (newImage, error) {
	name := w.nextName()
	content := registry.Image{
		Layers:   [][]byte{w.busybox, layers.Tar(nameFile, []byte(name))},
		Platform: layers.Platform,
	}
	_, err := w.hub.Push(name, "1", content)
	return newImage{ref: registryAddr + "/" + name + ":1", name: name}, err
}

// pushToStore stores a new image in the cluster. That may fail because of other faults.
func (w *pullWork) pushToStore(ctx context.Context) (newImage, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*second)
	defer cancel()
	name := w.nextName()
	stack := []layers.Layer{layers.Of(w.busybox), layers.File(nameFile, name)}
	err := w.c.throughAny(ctx, "the push of "+name, func(ctx context.Context, client *api.Client) (bool, error) {
		_, _, err := layers.Push(ctx, client, name, stack...)
		return true, err
	})
	return newImage{ref: api.StoredImagePrefix + name, name: name}, err
}

// start runs a batch of an image in the background.
func (w *pullWork) start(img newImage) {
	w.clients.Go(func() {
		b := w.one(img)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.all = append(w.all, b)
	})
}

// one submits a batch whose items print the image's name, and reads its results.
func (w *pullWork) one(img newImage) (b check.Batch) {
	request := api.BatchRequest{Task: patient(api.TaskRequest{
		Image:     img.ref,
		Command:   []string{"/bin/cat", "/" + nameFile},
		Resources: api.Resources{CPU: 50, Memory: 32 << 20},
		Placement: api.Placement{Zones: containerZones},
	})}
	if w.c.docker { // The other agent would leave the image in the machine's engine.
		request.Task.Placement.Zones = []string{engineZone}
	}
	for range pullItems {
		b.Items = append(b.Items, check.Task{Stdout: []byte(img.name)})
	}
	var err error
	b.ID, err = w.c.runBatch(w.ctx, request, make([]api.BatchItem, pullItems), img.name)
	if err == nil {
		b.Results, err = w.results(b.ID)
	}
	if err != nil {
		b.Err = fmt.Sprintf("image %s: %v", img.ref, err)
	}
	return b
}

func (w *pullWork) results(batch string) (all []check.Result, err error) {
	err = w.c.throughAny(w.ctx, "the results of "+batch, func(ctx context.Context, client *api.Client) (bool, error) {
		page, err := client.BatchResults(ctx, batch, api.ResultOptions{})
		if err != nil {
			return false, err
		}
		all = nil
		for _, r := range page.Results {
			record := recordOf(&api.Task{ID: r.Task, Outcome: r.Outcome, ExitCode: r.ExitCode, Stdout: r.Stdout})
			all = append(all, check.Result{Index: r.Index, Reason: r.Reason, Record: record})
		}
		return len(all) == pullItems, nil
	})
	return all, err
}

// finish waits for the batches, stops the registry, and returns what was seen. No batch may be started any more.
func (w *pullWork) finish() []check.Batch {
	defer w.stop()
	defer time.AfterFunc(batchWithin, w.stop).Stop()
	w.clients.Wait()
	w.hub.close()
	return w.all
}
