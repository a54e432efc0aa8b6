//go:build full

package system

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/store"
	harness "ecs/test/harness/cluster"
)

// Each fault strikes in the middle of a layer: when its second object is written to the store, or read from it.
func TestAnImageIsOldOrWholeAfterEachFault(t *testing.T) {
	t.Parallel()
	objects := store.New(t)
	var midway atomic.Pointer[http.HandlerFunc]
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/blob.000001") && r.Method != http.MethodDelete {
			if fault := midway.Swap(nil); fault != nil {
				(*fault)(w, r)
			}
		}
		objects.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	c := ownCluster(t, "--controls", "3", "--agents", "1", "--object-store", "s3://"+store.Bucket+"?endpoint="+front.URL)
	ctx, client, prog := t.Context(), c.Client(t, api.WithPatience(time.Minute)), progLayer(t)
	large := func(version string) layers.Layer { return layers.Noise(version, 20<<20) }
	var current string
	push := func(version string) error {
		image, _, err := layers.Push(ctx, client, "app", prog, large(version))
		if err == nil {
			current = image.Digest
		}
		return err
	}
	request := api.TaskRequest{Image: "ecs.internal/app", Command: []string{"/prog", "print", "hi"}}
	runs := func() error {
		got := c.Await(t, c.Start(t, 0, request).ID, 2*time.Minute)
		if got.Outcome != api.OutcomeExited || got.ImageDigest != current {
			return errors.New(got.Outcome + " with " + got.ImageDigest + ": " + got.Reason)
		}
		return nil
	}
	must := func(what string, errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil || midway.Load() != nil {
			t.Fatalf("%s: got %v; the fault has struck: %t", what, err, midway.Load() == nil)
		}
	}
	strike := func(fault http.HandlerFunc) { midway.Store(&fault) }
	killing := func(role string, during func() error) error {
		reached, killed, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
		strike(func(http.ResponseWriter, *http.Request) { close(reached); <-killed })
		go func() { done <- during() }()
		select {
		case <-reached:
		case err := <-done:
			return err
		}
		for _, n := range c.Nodes {
			if n.Role == role {
				harness.Signal(t, n.PID, syscall.SIGKILL)
				c.Restart(t, n)
			}
		}
		close(killed)
		harness.Within(t, time.Minute, "the cluster is back", c.LedByOne)
		return <-done
	}

	must("killed control nodes during a push", killing("control", func() error { return push("1") }))
	must("killed control nodes during a load", killing("control", runs))
	must("a killed agent during a load", push("2"), killing("agent", runs))

	gone, next := errors.New("the client is gone"), large("3")
	err := client.PushLayer(ctx, next.Digest, func(w io.Writer) error { w.Write(next.Gzip[:18<<20]); return gone })
	if _, refused := client.StoreImage(ctx, "app", layers.Config(prog, next)); !errors.Is(err, gone) || !errors.Is(refused, &api.Problem{Code: api.CodeLayersMissing}) {
		t.Errorf("a part of a layer: got %v and %v", err, refused)
	}
	strike(func(http.ResponseWriter, *http.Request) { objects.Set(store.Failing) })
	if err := push("3"); !errors.Is(err, &api.Problem{Code: api.CodeStoreFails}) {
		t.Errorf("a failing store: got %v", err)
	}
	objects.Set(store.Working)
	must("the old image after failed pushes", runs(), push("3"))

	strike(func(_ http.ResponseWriter, r *http.Request) {
		objects.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodDelete, r.URL.Path, nil))
	})
	if err := runs(); err == nil || !strings.Contains(err.Error(), "push or commit it again") || !strings.Contains(c.prints(t, "images", "ls", "--json"), "damaged") {
		t.Errorf("a deleted object: got %v, want a damaged image", err)
	}
	must("the same image, pushed again", push("3"), runs(), push("4"))

	reached, cancelled := make(chan struct{}), make(chan struct{})
	strike(func(http.ResponseWriter, *http.Request) { close(reached); <-cancelled })
	id := c.Start(t, 0, request).ID
	<-reached
	c.Cancel(t, 0, id)
	c.Await(t, id, time.Minute)
	close(cancelled)
	request.Pull = api.PullNever
	harness.Within(t, time.Minute, "the load goes on without its task", func() bool { return runs() == nil })
}
