package agent

import (
	"context"
	"slices"

	"ecs/agent/images"
)

// ImageNode implements images.Node. The agent needs its images before it exists, so Agent is set afterwards, before either runs.
type ImageNode struct{ Agent *Agent }

// Room implements images.Node.
func (n *ImageNode) Room() images.Room { return n.Agent.health.Room() }

// Claim implements images.Node.
func (n *ImageNode) Claim(ctx context.Context, c images.Claim) bool {
	return n.Agent.health.Claim(ctx, c)
}

// Release implements images.Node.
func (n *ImageNode) Release(ctx context.Context, id string) { n.Agent.warm.Release(ctx, id) }

// Running implements images.Node.
func (n *ImageNode) Running() map[string][]string {
	s, digests := n.Agent.supervisor, make(map[string][]string)
	_ = s.do(func() { // do fails only when nothing runs any more
		for _, m := range s.attempts {
			if digest := m.Image().Digest; digest != "" && !m.done && !slices.Contains(digests[m.Owner()], digest) {
				digests[m.Owner()] = append(digests[m.Owner()], digest)
			}
		}
	})
	return digests
}
