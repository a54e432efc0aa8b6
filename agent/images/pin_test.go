package images

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// pinned requests an image for an item of a batch that has a pin.
func (b *bench) pinned(t *testing.T, policy task.PullPolicy, ref string, pin task.ImagePin) (runtime.Image, error) {
	return b.Ensure(t.Context(), Request{Ref: ref, Owner: "o", Pull: policy, Pin: pin})
}

// wantPinned checks that an item gets the image of its pin.
func (b *bench) wantPinned(t *testing.T, when string, policy task.PullPolicy, ref string, pin task.ImagePin) {
	t.Helper()
	got, err := b.pinned(t, policy, ref, pin)
	if err != nil || got.Pin().String() != pin.String() {
		t.Errorf("%s, with the policy %q: got %+v, %v, want %s", when, policy, got, err, pin)
	}
}

func TestAPinOutlastsItsTagWithEveryPolicy(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ref, pin := b.host+"/team/app:1", task.ImagePin{Digest: b.push(t, "team/app", "1")}
		second := b.pushAgain(t)
		b.wantWith(t, "a task without a pin", "", ref, nil, second)
		_, err := b.pinned(t, task.PullNever, ref, pin)
		wantFailure(t, err, task.ImageNotFound, "the pull policy is never", pin.Digest)

		b.store.Put(ref, runtime.NodeImage{ID: "sha256:another"})
		time.Sleep(localRecheck)
		for _, policy := range []task.PullPolicy{"", task.PullAlways, task.PullNever} {
			b.wantPinned(t, "after the tag has moved", policy, ref, pin)
		}
		b.wantPinned(t, "after the tag was deleted", "", b.host+"/team/app:deleted", pin)
	})
}

func TestOnlyNodesWithACopyRunAPinThatTheRegistryHasDeleted(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ref, pin := b.host+"/team/app:1", task.ImagePin{Digest: b.push(t, "team/app", "1")}
		b.wantWith(t, "the first item", "", ref, nil, pin.Digest)
		requests := len(b.reg.Requests())
		b.wantPinned(t, "the second item", "", ref, pin)
		if more := b.reg.Requests()[requests:]; len(more) > 0 {
			t.Errorf("the pin has cost the requests %v", more)
		}

		b.pushAgain(t)
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if strings.HasSuffix(req.URL.Path, pin.Digest) {
				http.NotFound(w, req)
			} else {
				b.reg.ServeHTTP(w, req)
			}
		})
		time.Sleep(PermissionTTL)
		b.wantPinned(t, "with a copy", "", ref, pin)
		b.store.Prune()
		b.restart(t) // The agent also forgets the manifest.
		_, err := b.pinned(t, "", ref, pin)
		wantFailure(t, err, task.ImageNotFound, pin.Digest, "ecsctl batch retry")
	})
}

func TestTheFirstItemOfABatchSeesAPushAtOnceAndSurvivesAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		q := Request{Ref: b.host + "/team/app:1", Owner: "o", Task: "t", Fresh: true}
		b.wantWith(t, "an earlier task", "", q.Ref, nil, b.push(t, "team/app", "1"))
		second := b.pushAgain(t)
		for _, when := range []string{"after the push", "without the registry"} {
			got, err := b.Ensure(t.Context(), q)
			if err != nil || got.Digest != second {
				t.Errorf("%s: got %+v, %v, want %s", when, got, err, second)
			}
			b.close()
		}
	})
}

func TestAPinnedLocalImageIsFoundWithoutItsTagOrOnAnotherPlatform(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ref, built := b.host+"/team/app:1", task.ImagePin{LocalID: "sha256:old"}
		b.store.Put(ref, runtime.NodeImage{ID: "sha256:new", RepoDigests: []string{b.host + "/team/app@sha256:index"}})
		_, err := b.pinned(t, "", ref, built)
		wantFailure(t, err, task.ImageNotFound, "local image", built.LocalID)
		b.store.Put("<none>", runtime.NodeImage{ID: built.LocalID})
		b.wantPinned(t, "after a new build", "", ref, built)
		b.wantPinned(t, "after the tag was removed", task.PullNever, b.host+"/team/app:removed", built)
		b.wantPinned(t, "on another platform", "", ref, task.ImagePin{Digest: "sha256:index", LocalID: "sha256:arm"})
		b.wantPinned(t, "after a node without the local image", "", ref, task.ImagePin{Digest: "sha256:index"})
		if got := b.reg.Requests(); len(got) > 0 {
			t.Errorf("the registry got %v, want nothing", got)
		}

		pulled := task.ImagePin{Digest: b.push(t, "team/app", "2"), LocalID: "sha256:elsewhere"}
		b.wantPinned(t, "after a node with a local image", "", b.host+"/team/app:2", pulled)
	})
}
