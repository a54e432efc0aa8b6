package unpackstore

import (
	"slices"
	"sync"

	"ecs/agent/runtime"
)

// maxBases limits how many images Bases remembers for each owner.
const maxBases = 256

// Bases remembers which of Docker Engine's images each owner has uploaded from this node as part of a save. When the
// owner later starts a saved image, the node can reuse the layers that Docker already has instead of downloading them.
// The zero value is ready to use, and the methods are safe for concurrent use.
type Bases struct {
	mu sync.Mutex
	// byOwner holds the images of each owner, the least recently saved first.
	byOwner map[string][]runtime.Origin
}

// Note records the image of a container that is being saved. It ignores the image unless Docker Engine stores it in
// layers that can be read separately.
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

// Forget drops the image with the given id from the lists of all owners.
func (b *Bases) Forget(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for owner, images := range b.byOwner {
		b.byOwner[owner] = slices.DeleteFunc(images, func(image runtime.Origin) bool { return image.ID == id })
	}
}

// Below finds the owner's remembered image that shares the most bottom layers with a wanted image. contents lists the
// content digests of the wanted image's layers, the lowest first. The result has only the shared layers, and is the
// zero value if no image matches. The caller must not change the result.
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
