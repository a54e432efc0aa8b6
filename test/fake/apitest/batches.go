package apitest

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"ecs/control/store/images"
	"ecs/control/store/inputs"
	"ecs/control/store/objects"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
)

// BatchWorld is a world whose leader turns items into tasks.
func BatchWorld(t *testing.T, changes ...func(*Config)) *World {
	w := NewWorld(t, changes...)
	var feeding sync.WaitGroup
	feeding.Go(func() { _ = w.batches.Feed(t.Context()) })
	t.Cleanup(feeding.Wait)
	return w
}

// BatchHead is the first line of a batch.
const BatchHead = `{"task":{"image":"busybox:1","command":["echo"]}}` + "\n"

// BatchOf returns a batch of n items, each with its index as its argument.
func BatchOf(n int) string {
	var b strings.Builder
	b.WriteString(BatchHead)
	for i := range n {
		fmt.Fprintf(&b, `{"args":["%d"]}`+"\n", i)
	}
	return b.String()
}

// Batch decodes the batch in an answer, which must be successful.
func (w *World) Batch(a Answer) api.Batch {
	w.T.Helper()
	if a.Status != http.StatusOK && a.Status != http.StatusAccepted {
		w.T.Fatalf("got %d %s, want a batch", a.Status, a.Body)
	}
	return DecodeAs[api.Batch](w.T, a)
}

// Item waits until a task has been created for the batch's item with this index, and returns the task.
func (w *World) Item(b api.Batch, index int) *task.Task {
	w.T.Helper()
	id := task.ID(fmt.Sprintf("%s-%06d", b.ID, index))
	Eventually(w.T, "task "+string(id), func() bool { return w.Snapshot().Task(id) != nil })
	return w.Snapshot().Task(id)
}

// BatchAwaitingFiles is a batch of one item that waits for its files.
const BatchAwaitingFiles = `{"task":{"image":"busybox:1","command":["echo"],"await_files":true}}` + "\n{}"

// KeepingFiles keeps the files that are sent in a store, once the cluster is founded.
func KeepingFiles(store *storetest.Memory) func(*Config) {
	return func(c *Config) {
		w := c.Reader.(*World)
		kept := objects.NewStore(objects.Config{Store: store}, w.Snapshot)
		c.Files = inputs.NewKeeper(kept, w, c.Log)
		c.StoredImages = images.New(w, kept, c.Log)
	}
}

// BatchWithItemFiles is like BatchOf, but each item waits for files of its own.
func BatchWithItemFiles(n int) string { return `{"item_files":true,` + BatchOf(n)[1:] }

// FormType is the media type of what Form returns.
const FormType = "multipart/form-data; boundary=next"

// Form returns a body that has these parts.
func Form(parts ...string) string {
	var b strings.Builder
	for _, part := range parts {
		b.WriteString("--next\r\n\r\n" + part + "\r\n")
	}
	return b.String() + "--next--\r\n"
}

// SendItemFiles sends one tar for each item of a batch from the index first on.
func (w *World) SendItemFiles(b api.Batch, first int, tars ...string) Answer {
	return w.Do(http.MethodPut, fmt.Sprintf("/v2/batches/%s/item-files?first=%d", b.ID, first), Form(tars...), "Content-Type", FormType)
}
