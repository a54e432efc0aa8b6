package unpackstore

import (
	"slices"
	"sync"

	"ecs/agent/runtime"
)

// maxBases limits how many images Bases remembers for each owner.
const maxBases = 256

// Bases remembers the images of the engine whose layers an owner has saved from this node. A stored image that begins
// with these layers can use the engine's copies. The zero value is ready to use, and its methods are safe for concurrent use.
type Bases struct {
	mu      sync.Mutex
	byOwner map[string][]runtime.Origin // the oldest first
}

// Note records the image of a container that is being saved, if that is an image of the engine.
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

// Below returns the owner's image that has the most of the lowest layers with these contents, cut down to those layers.
// The result is zero if there is none. The caller must not change it.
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
