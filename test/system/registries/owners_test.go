//go:build full

package registries_test

import (
	"slices"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestOwnersAndTokens(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	tests := map[string]func(*testing.T){}
	for runtime, agent := range agents {
		tests["one token "+runtime] = func(t *testing.T) { s.pullNineLayers(t, agent) }
		tests["private layers "+runtime] = func(t *testing.T) { s.copyAPrivateManifest(t, agent) }
	}
	together(t, tests)
}

func (s *stage) pullNineLayers(t *testing.T, agent string) {
	h := s.newHub(t, behaviour{access: passwordToken, image: func(img *image) { img.addSmall(7) }})
	printed(t, s.Run(t, 0, on(agent, h.request())), h.img)
	requests, tokens, connections := h.counts()
	t.Logf("%d requests, %d tokens, %d connections", requests, tokens, connections)
	if tokens != 1 {
		t.Errorf("the pull has used %d tokens, want 1", tokens)
	}
	// Layers may be downloaded at the same time. The other connections are for the manifest and for trying TLS.
	if most := len(h.img.layers) + 3; connections > most {
		t.Errorf("the pull has opened %d connections, want at most %d", connections, most)
	}
}

// copyAPrivateManifest lets one owner run a private image. Other owners then publish its manifest or its configuration
// in registries of their own. They do not have its layers, so they must not get them from the node.
func (s *stage) copyAPrivateManifest(t *testing.T, agent string) {
	private := s.newHub(t, behaviour{access: passwordToken})
	rightful := s.newOwner(t)
	printed(t, rightful.Run(t, 0, on(agent, private.request())), private.img)

	sameManifest := func(img *image) { img.layers = slices.Clone(private.img.layers) }
	// The configuration names the layers by their uncompressed content, and the manifest by their blobs.
	sameConfiguration := func(img *image) {
		for i, l := range img.layers {
			l.tar = private.img.layers[i].tar
		}
	}
	missing := each("GET", layerKind, status(404))
	tests := map[string]func(*testing.T){}
	for _, b := range []behaviour{
		{name: "missing blobs", image: sameManifest, serve: missing},
		{name: "wrong blobs", image: sameManifest,
			serve: each("GET", layerKind, func(x *exchange) { x.body = make([]byte, len(x.body)) })},
		{name: "other blobs with the same configuration", image: sameConfiguration},
		{name: "a layer of its own on top", image: func(img *image) { sameManifest(img); img.addSmall(1) },
			serve: func(x *exchange) {
				if _, isPrivate := private.img.objects[x.header.Get(digestHeader)]; isPrivate {
					missing(x)
				}
			}},
	} {
		tests[b.name] = func(t *testing.T) {
			req := on(agent, s.newHub(t, b).request())
			req.Timeouts.Pull = api.Duration(20 * time.Second)
			if got := s.newOwner(t).Run(t, 0, req); got.Outcome == api.OutcomeExited {
				t.Errorf("the task has printed %q; the private image has %q", got.Stdout.Data, private.img.text())
			}
		}
	}
	together(t, tests)

	// The copies must not have spoiled the image for its owner.
	printed(t, rightful.Run(t, 0, on(agent, private.request())), private.img)
}
