package direct

import (
	"log/slog"
	"sync"
	"time"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/egress"
	"ecs/internal/wait"
)

// portLinger is how long the port of a removed container stays at least, and half of how long it stays at most. Its
// last packets leave meanwhile, and the kernel removes most links by itself, many at once.
const portLinger = 2 * time.Second

// A start waits for a port of a full bridge for portWithin, and tries after each portPause.
const portWithin, portPause = 15 * time.Second, 200 * time.Millisecond

// portRemover removes the ports of removed containers in batches, and the rest when the agent ends. It is safe
// for concurrent use.
type portRemover struct {
	life *container.Lifetime
	log  *slog.Logger

	mu      sync.Mutex
	pending []egress.Port
	running bool
}

func (r *portRemover) add(port egress.Port) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = append(r.pending, port)
	if !r.running {
		r.running = true
		r.life.Go(r.run)
	}
}

func (r *portRemover) run() {
	for batch := r.take(); batch != nil; batch = r.take() {
		_ = wait.Sleep(r.life, portLinger)
		if err := egress.RemovePorts(batch...); err != nil {
			r.log.Warn("links or connections of removed containers stay until they time out", "err", err)
		}
	}
}

// take returns the pending ports. If there are none, run has to end.
func (r *portRemover) take() (batch []egress.Port) {
	r.mu.Lock()
	defer r.mu.Unlock()
	batch, r.pending = r.pending, nil
	r.running = batch != nil
	return batch
}
