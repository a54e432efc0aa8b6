package warm

import (
	"context"
	"slices"

	"ecs/agent/runtime"
)

// Release removes the warm containers of the image with that id, and forgets the demand for them, so that the image can be
// removed. It returns when they are gone, except for one that is just being started.
func (p *Pool) Release(ctx context.Context, image string) {
	var held []runtime.WarmContainer
	p.mu.Lock()
	for shape, s := range p.mu.shapes {
		if shape.Image == image {
			for len(s.ready) > 0 {
				held = append(held, s.pop().WarmContainer)
			}
			p.emptyLocked(s)
		}
	}
	p.mu.Unlock()
	for few := range slices.Chunk(held, p.cfg.Removals) {
		p.removeAll(ctx, few)
	}
}
