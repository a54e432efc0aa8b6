package unpackstore

import (
	"slices"
	"sync"

	"ecs/agent/runtime"
)

// maxBases limits how many images Bases remembers for each owner.
const maxBases = 256

// Bases remembers, for each owner, the engine's images whose layers that owner has saved from this node. An image from
// the object store that begins with the same layers can use the engine's copies of them. The zero value is ready to
// use, and the methods are safe for concurrent use.
type Bases struct {
	mu      sync.Mutex
	byOwner map[string][]runtime.Origin // Each list begins with the oldest image.
}

// Note records the image of a container that is being saved. It ignores an image that does not belong to the engine.
func (b *Bases) Note(owner string, image runtime.Origin) {
	if image.DiffIDs == nil || image.Layers == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byOwner == nil {
		b.byOwner = make(map[string][]runtime.Origin)
	}
	image.Config = nil
	others := slices.DeleteFunc(b.byOwner[owner], func(other runtime.Origin) bool { return other.ID == image.ID })
	b.byOwner[owner] = append(others[max(0, len(others)+1-maxBases):], image)
}

// Forget drops the image with that id.
func (b *Bases) Forget(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for owner, images := range b.byOwner {
		b.byOwner[owner] = slices.DeleteFunc(images, func(image runtime.Origin) bool { return image.ID == id })
	}
}

// Below takes the contents of an image's layers, the lowest first, and finds the owner's image that begins with the
// longest run of the same layers. It returns that image with only the matching layers, or the zero value if no image
// matches. The caller must not change the result.
func (b *Bases) Below(owner string, contents []string) (best runtime.Origin) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, image := range slices.Backward(b.byOwner[owner]) {
		n := 0
		for n < min(len(contents), len(image.Layers)) && image.Layers[n].Content == contents[n] {
			n++
		}
		if n > len(best.Layers) && exists(image.Layers[len(image.Layers)-1].Dir) {
			best = runtime.Origin{ID: image.ID, Layers: image.Layers[:n:n], DiffIDs: image.DiffIDs[:n:n]}
		}
	}
	return best
}
