package fake

import (
	"context"
	"fmt"

	"ecs/agent/runtime"
)

// Stats implements runtime.Container. The container's number stands for its process, and it
// uses all the memory that it may, and no CPU.
func (h *handle) Stats(context.Context) runtime.Stats {
	s := runtime.Stats{ID: fmt.Sprint("fake-", h.number)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.mu.removed {
		s.PID, s.Memory = int(h.number), h.spec.Resources.Memory
	}
	return s
}
