package unpackstore

import (
	"slices"
	"sync"

	"ecs/agent/runtime"
)

// maxBases limits how many images Bases remembers for each owner.
const maxBases = 256

// Bases remembers, for each owner, the base images of saved containers. A container's base is the image that it was
// started from. Saving the container creates a new image that includes the layers of the base. If the owner later runs
// the new image on this node, the agent reuses those layers from Docker Engine instead of downloading them.
//
// The zero value is ready to use, and the methods are safe for concurrent use.
type Bases struct {
	mu sync.Mutex
	// byOwner holds the base images of each owner. An image moves to the end of its list whenever it is passed to
	// Remember.
	byOwner map[string][]runtime.Origin
}

// Remember records the image from which a container was started, so that its layers can be reused when the saved
// container runs on this node again. Call it when the container's files are saved.
//
// Remember does nothing if there are no layers to reuse. That is the case if Docker Engine does not have the image, or
// if the agent cannot read the image layer by layer.
func (b *Bases) Remember(owner string, image runtime.Origin) {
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

// Forget makes b forget the image with the given id, for every owner.
func (b *Bases) Forget(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for owner, images := range b.byOwner {
		b.byOwner[owner] = slices.DeleteFunc(images, func(image runtime.Origin) bool { return image.ID == id })
	}
}

// FindShared finds the bottom layers of a wanted image that need no download, because Docker already has them. The
// parameter contents lists the content digests of the wanted image's layers, the lowest first.
//
// FindShared searches the images that b remembers for owner, and returns the one that shares the most bottom layers
// with the wanted image. The result has only the shared layers, and is the zero value if no image shares any. The
// caller must not change the result.
func (b *Bases) FindShared(owner string, contents []string) (best runtime.Origin) {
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
