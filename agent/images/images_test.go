package images

import (
	"slices"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

func TestALocalImageNeedsNoRegistry(t *testing.T) {
	b := newBench(t, nil)
	b.store.Put("docker.io/library/mine:1", runtime.NodeImage{ID: "sha256:abc", Platform: "linux/amd64"})
	for _, ref := range []string{"mine:1", "docker.io/library/mine:1", "library/mine:1"} {
		b.mustEnsure(t, "anybody", ref, nil, "sha256:abc")
	}
	if n := len(b.reg.Requests()); n != 0 {
		t.Errorf("got %d registry requests, want none", n)
	}
	if n := b.store.inspected.Load(); n != 3 {
		t.Errorf("got %d engine calls for three tasks, want one each", n)
	}
}

func TestALocalImageThatIsGoneIsNoticedAtOnce(t *testing.T) {
	b := newBench(t, nil)
	ref := b.host + "/mine:1"
	b.store.Put(ref, runtime.NodeImage{ID: "sha256:abc"})
	b.mustEnsure(t, "o", ref, nil, "sha256:abc")
	b.store.Prune()
	_, err := b.ensure(t, "o", ref, nil)
	wantFailure(t, err, task.ImageNotFound)
}

// A private image that the agent has pulled for one owner must stay unavailable to a task without credentials, even if
// the agent restarts and forgets the pull.
//
// The risk is that the image is mistaken for a local image, which any task may run without a check by the registry. An
// image counts as local if the engine has it under the tag that the task requests. So the agent must not give a pulled
// image any tag that a task can request.
func TestAPulledImageIsCheckedForEveryCaller(t *testing.T) {
	b := newBench(t, nil)
	b.reg.RequireTokens(401)
	digest := b.push(t, "team/app", "1")
	b.reg.Private("team/app", "alice")
	ref := b.host + "/team/app:1"
	b.mustEnsure(t, "a", ref, alice, digest)
	b.Images = b.images(t, nil)
	_, err := b.ensure(t, "o", ref, nil)
	wantFailure(t, err, task.ImageNotFound)
	b.mustEnsure(t, "a", ref, alice, digest)
}

func TestAPublicImageIsPulledOnceByDigest(t *testing.T) {
	b := newBench(t, nil)
	digest := b.push(t, "team/app", "1")
	ref := b.host + "/team/app:1"
	b.mustEnsure(t, "o", ref, nil, digest)
	before := len(b.reg.Requests())
	b.mustEnsure(t, "o", ref, nil, digest)
	if got := b.reg.Requests()[before:]; len(got) != 0 {
		t.Errorf("got requests %v for the second task, want none", got)
	}
	if names := b.store.Names(); len(names) != 1 || !task.IsStoredImage(names[0]) {
		t.Errorf("got the images %v, want one under an internal tag", names)
	}
}

func TestMissingAndHiddenImages(t *testing.T) {
	const private = "missing or private; pass registry credentials (creds / registry_auth)"
	for _, c := range []struct {
		name   string
		hideAs int
		tokens bool
		ref    string
		auth   *task.RegistryAuth
		want   task.Outcome
		says   string
	}{
		{"says so", 0, false, "xubuntu:latest", nil, task.ImageNotFound, "has no image"},
		{"says so to anybody", 0, true, "xubuntu:latest", nil, task.ImageNotFound, "has no image"},
		{"says so of a tag", 0, false, "team/app:2", nil, task.ImageNotFound, "has no image"},
		{"says so of a digest", 0, false, "team/app@sha256:" + strings.Repeat("0", 64), nil, task.ImageNotFound, "has no image"},
		{"hides behind 401", 401, true, "xubuntu:latest", nil, task.ImageNotFound, private},
		{"hides behind 403", 403, true, "xubuntu:latest", nil, task.ImageNotFound, private},
		{"hides what is private behind 401", 401, true, "team/secret:1", nil, task.ImageNotFound, private},
		{"hides what is private behind 403", 403, true, "team/secret:1", nil, task.ImageNotFound, private},
		{"missing tag of a public image", 401, true, "team/app:2", nil, task.ImageNotFound, "has no image"},
		{"wrong password", 401, true, "team/secret:1", wrong, task.ImageDenied, "registry_auth"},
		{"wrong password for a missing image", 403, true, "xubuntu:latest", wrong, task.ImageDenied, "registry_auth"},
		{"another's password, 401", 401, true, "team/secret:1", bob, task.ImageDenied, "registry_auth"},
		{"another's password, 403", 403, true, "team/secret:1", bob, task.ImageDenied, "registry_auth"},
		{"a name without a password", 401, true, "team/secret:1", &task.RegistryAuth{Username: "alice"}, task.ImageNotFound, private},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newBench(t, nil)
			if c.tokens {
				b.reg.RequireTokens(c.hideAs)
			}
			b.push(t, "team/app", "1")
			b.push(t, "team/secret", "1")
			b.reg.Private("team/secret", "alice")
			ref := b.host + "/" + c.ref
			_, err := b.ensure(t, "o", ref, c.auth)
			wantFailure(t, err, c.want, c.says, ref, b.host)
			if b.store.Loads() != 0 {
				t.Error("got a pull without permission")
			}
			if strings.Contains(b.log.String(), secret) {
				t.Error("got the password in the log")
			}
		})
	}
}

func TestAPrivateImageOfOneCallerIsNotAnothers(t *testing.T) {
	b := newBench(t, nil)
	b.reg.RequireTokens(401)
	digest := b.push(t, "team/secret", "1")
	b.reg.Private("team/secret", "alice")
	tag, byDigest := b.host+"/team/secret:1", b.host+"/team/secret@"+digest
	b.mustEnsure(t, "a", tag, alice, digest)
	b.mustEnsure(t, "a", byDigest, alice, digest)
	for _, ref := range []string{tag, byDigest} {
		_, err := b.ensure(t, "b", ref, nil)
		wantFailure(t, err, task.ImageNotFound, "missing or private")
		_, err = b.ensure(t, "b", ref, bob)
		wantFailure(t, err, task.ImageDenied)
		_, err = b.ensure(t, "a", ref, wrong)
		wantFailure(t, err, task.ImageDenied)
		_, err = b.ensure(t, "a", ref, nil) // same owner, no password
		wantFailure(t, err, task.ImageNotFound)
	}
	// The agent must ask the registry again for another owner, even if that owner uses alice's credentials.
	before := b.reg.Count("GET /token")
	b.mustEnsure(t, "c", tag, alice, digest)
	if got := b.reg.Count("GET /token") - before; got != 1 {
		t.Errorf("got %d logins for another owner, want 1", got)
	}
	if b.store.Loads() != 1 {
		t.Errorf("got %d pulls, want 1", b.store.Loads())
	}
}

func TestAnImageThatVanishesIsPulledAgain(t *testing.T) {
	b := newBench(t, nil)
	digest := b.push(t, "team/app", "1")
	ref := b.host + "/team/app:1"
	b.mustEnsure(t, "o", ref, nil, digest)
	b.store.Prune()
	b.mustEnsure(t, "o", ref, nil, digest)
	if b.store.Loads() != 2 {
		t.Errorf("got %d pulls, want 2", b.store.Loads())
	}
}

func TestShortNamesGoToTheDefaultRegistry(t *testing.T) {
	b := newBench(t, nil)
	b.Images = b.images(t, func(c *Config) { c.DefaultRegistry = b.host })
	plain, deep := b.push(t, "xubuntu", "latest"), b.push(t, "team/app", "1")
	b.mustEnsure(t, "o", "xubuntu:latest", nil, plain)
	b.mustEnsure(t, "o", "xubuntu", nil, plain)
	b.mustEnsure(t, "o", "xubuntu@"+plain, nil, plain)
	b.mustEnsure(t, "o", "team/app:1", nil, deep)
	_, err := b.ensure(t, "o", "missing:latest", nil)
	wantFailure(t, err, task.ImageNotFound, b.host, "missing:latest")
	// A short name also finds an image that was built on this machine. Docker stores such an image under
	// "docker.io/library/", whatever the agent's default registry is.
	b.store.Put("docker.io/library/built:1", runtime.NodeImage{ID: "sha256:b"})
	b.mustEnsure(t, "o", "built:1", nil, "sha256:b")
}

func TestPresentNamesWhatTasksMayWrite(t *testing.T) {
	b := newBench(t, nil)
	digest := b.push(t, "team/app", "1")
	b.mustEnsure(t, "o", b.host+"/team/app:1", nil, digest)
	for _, tag := range []string{"mine:1", "<none>:<none>", "quay.io/x/y:2"} {
		b.store.Put(tag, runtime.NodeImage{})
	}
	got := b.Present(t.Context())
	for _, want := range []string{"mine:1", "docker.io/library/mine:1", "quay.io/x/y:2", b.host + "/team/app:1"} {
		if !slices.Contains(got, want) {
			t.Errorf("got %v, want %s in it", got, want)
		}
	}
	if !slices.IsSorted(got) {
		t.Errorf("got %v, want it sorted", got)
	}
}
