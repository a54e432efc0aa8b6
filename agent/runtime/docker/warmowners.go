package docker

import (
	"sync"

	"ecs/internal/task"
)

// warmPrefix is the prefix of the task id in a warm container's token.
const warmPrefix = "parked-"

// isWarmAttemptID reports whether a token stands for a warm container instead of an attempt.
// It has the attempt number 0, which no task has.
func isWarmAttemptID(t task.AttemptID) bool { return t.Attempt == 0 }

// warmOwners knows the warm containers that this process made, and which attempt each one
// was bound to.
type warmOwners struct {
	mu     sync.Mutex
	owners map[task.AttemptID]task.AttemptID // zero while it has no attempt
}

// add registers a warm container that is about to be made and has no attempt yet.
func (p *warmOwners) add(warm task.AttemptID) { p.bind(warm, task.AttemptID{}) }

// bind records the attempt of a warm container.
func (p *warmOwners) bind(parked, owner task.AttemptID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owners == nil {
		p.owners = map[task.AttemptID]task.AttemptID{}
	}
	p.owners[parked] = owner
}

// owner returns the attempt of a warm container, or the zero token if it has none.
func (p *warmOwners) owner(parked task.AttemptID) (owner task.AttemptID, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	owner, known = p.owners[parked]
	return owner, known
}

func (p *warmOwners) remove(parked task.AttemptID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.owners, parked)
}
