package warm

import "ecs/internal/wait"

// Reserve records that an attempt needs that many bytes of the node's memory, until release is called
// once. Warm containers that no longer fit beside the attempts are removed at once. An attempt calls
// Reserve after Take, so that it does not drive out the container that was meant for it.
func (p *Pool) Reserve(memory int64) (release func()) {
	if p.slots == 0 {
		return func() {}
	}
	p.addReserved(memory)
	return func() { p.addReserved(-memory) }
}

func (p *Pool) addReserved(memory int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.slotsLocked()
	p.mu.reserved += memory
	after := p.slotsLocked()
	if after < before && after <= p.readyLocked() && p.mu.abort != nil {
		p.mu.abort() // Run removes nothing during a start, and this container would not fit
	}
	if after != before {
		wait.Notify(p.wake)
	}
}

// slotsLocked returns how many containers fit into the budget and into the memory that no attempt has reserved.
func (p *Pool) slotsLocked() int { return Slots(p.slots, p.cfg.NodeMemory-p.mu.reserved) }

// readyLocked returns the number of warm containers of all shapes.
func (p *Pool) readyLocked() (n int) {
	for _, s := range p.mu.shapes {
		n += len(s.ready)
	}
	return n
}
