package images

import (
	"errors"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/test/fake/registry"
)

// with calls Ensure for the image ref, using the given pull policy. The task's owner is auth.Username, or "o" if auth
// is nil.
func (b *bench) with(t *testing.T, policy task.PullPolicy, ref string, auth *task.RegistryAuth) (runtime.Image, error) {
	owner := "o"
	if auth != nil {
		owner = auth.Username
	}
	return b.Ensure(t.Context(), Request{Ref: ref, Owner: owner, Auth: auth, Pull: policy})
}

func (b *bench) wantWith(t *testing.T, what string, policy task.PullPolicy, ref string, auth *task.RegistryAuth, digest string) {
	t.Helper()
	if img, err := b.with(t, policy, ref, auth); err != nil || img.Digest != digest {
		t.Errorf("%s: got %s, %v, want %s", what, img.Digest, err, digest)
	}
}

// pushAgain moves the tag team/app:1 to another image.
func (b *bench) pushAgain(t *testing.T) (digest string) {
	t.Helper()
	digest, err := b.reg.Push("team/app", "1", registry.Image{Files: map[string][]byte{"/again": {1}}})
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

func TestAlwaysTakesTheRegistrysPresentAnswerAndNothingElse(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ref := b.host + "/team/app:1"
		b.wantWith(t, "at first", "", ref, nil, b.push(t, "team/app", "1"))
		second := b.pushAgain(t)
		b.wantWith(t, "after a push", task.PullAlways, ref, nil, second)
		b.wantWith(t, "the next task without the policy", "", ref, nil, second)

		b.store.Put(ref, runtime.NodeImage{ID: "sha256:local"})
		time.Sleep(localRecheck)
		b.wantWith(t, "a local image without the policy", "", ref, nil, "sha256:local")
		b.wantWith(t, "beside a local image", task.PullAlways, ref, nil, second)
		if b.store.Loads() != 2 {
			t.Errorf("got the pulls %v, want one for each image", b.store.Names())
		}

		b.reg.RequireTokens(401)
		b.reg.Private("team/app", "alice")
		b.wantWith(t, "with access", task.PullAlways, ref, alice, second)
		_, err := b.with(t, task.PullAlways, ref, nil)
		wantFailure(t, err, task.ImageNotFound, "missing or private")

		b.close()
		_, err = b.with(t, task.PullAlways, ref, alice)
		wantFailure(t, err, task.ImageUnavailable)
	})
}

func TestNeverRunsWhatTheNodeHasAndPullsNothing(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ref, first := b.host+"/team/app:1", b.push(t, "team/app", "1")
		_, err := b.with(t, task.PullNever, ref, nil)
		wantFailure(t, err, task.ImageNotFound, "the pull policy is never", ref)
		b.store.Put("docker.io/library/mine:1", runtime.NodeImage{ID: "sha256:local"})
		b.wantWith(t, "a local image", task.PullNever, "mine:1", nil, "sha256:local")
		if got := b.reg.Requests(); len(got) != 0 {
			t.Errorf("the registry got %v, want nothing", got)
		}

		b.wantWith(t, "the pull", "", ref, nil, first)
		b.restart(t)
		b.wantWith(t, "after a restart", task.PullNever, ref, nil, first)
		b.wantWith(t, "by digest", task.PullNever, b.host+"/team/app@"+first, nil, first)

		b.push(t, "team/app", "2")
		_, err = b.with(t, task.PullNever, b.host+"/team/app:2", nil)
		wantFailure(t, err, task.ImageNotFound, "the pull policy is never")

		b.pushAgain(t)
		time.Sleep(PermissionTTL)
		b.wantWith(t, "after the tag has moved", task.PullNever, ref, nil, first)
		if b.store.Loads() != 1 {
			t.Errorf("got the pulls %v, want only the first", b.store.Names())
		}
	})
}

func TestNeverGivesNoPrivateImageToOthersAndDoesNotShowThatItIsThere(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		b.reg.AddUser("bob", bob.Password)
		b.reg.Private("team/app", "alice")
		ref, digest := b.host+"/team/app:1", b.push(t, "team/app", "1")
		// refusals maps each name of the image (by tag and by digest) to the first error that a request for it got. The
		// node did not have the image then. Later errors must have the same text, or they would reveal that the node
		// has the image.
		refusals := map[string]string{}
		refused := func(when string, callers ...*task.RegistryAuth) {
			t.Helper()
			for _, name := range []string{ref, b.host + "/team/app@" + digest} {
				for _, auth := range callers {
					_, err := b.with(t, task.PullNever, name, auth)
					var f *runtime.Failure
					if !errors.As(err, &f) {
						t.Fatalf("%s: %s: got %v, want a refusal", when, name, err)
					}
					got := string(f.Outcome) + ": " + f.Reason
					if refusals[name] == "" {
						refusals[name] = got
					}
					if got != refusals[name] {
						t.Errorf("%s: got %q, want %q", when, got, refusals[name])
					}
				}
			}
		}
		refused("before the pull", alice)
		b.wantWith(t, "the pull", "", ref, alice, digest)
		b.wantWith(t, "its owner", task.PullNever, ref, alice, digest)
		refused("after the pull", nil, bob, wrong)

		b.reg.Fail("", registry.Broken, 0)
		time.Sleep(PermissionTTL)
		b.wantWith(t, "its owner without the registry", task.PullNever, ref, alice, digest)
		refused("without the registry", nil, bob, wrong)

		b.reg.Fail("", registry.None, 0)
		b.reg.Private("team/app")
		time.Sleep(PermissionTTL)
		refused("after the access was withdrawn", alice)
	})
}
