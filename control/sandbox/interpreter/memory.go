package interpreter

import "ecs/control/limit"

const (
	// The first freeMemory bytes of a reservation are not charged to the budget. The rest is charged in units of memoryStep.
	freeMemory = 16 << 10
	memoryStep = 128 << 10
)

// reservation is the part of an owner's memory budget for responses that one call holds.
type reservation struct {
	budget      *limit.Budget
	owner       string
	size, steps int
}

// resize changes the size, or returns false if the budget has no room for that.
func (r *reservation) resize(size int) bool {
	want := (max(0, size-freeMemory) + memoryStep - 1) / memoryStep
	for ; r.steps > want; r.steps-- {
		r.budget.Release(r.owner, memoryStep)
	}
	for ; r.steps < want; r.steps++ {
		if !r.budget.Reserve(r.owner, memoryStep) {
			r.resize(r.size)
			return false
		}
	}
	r.size = size
	return true
}

// memoryFor estimates the memory for texts and for two copies of their JSON, in which a byte can become six.
func memoryFor(texts ...string) (bytes int) {
	for _, text := range texts {
		bytes += 3 * len(text)
		for _, c := range text {
			switch {
			case c == '\n', c == '"', c == '\\':
				bytes += 2
			case c < ' ', c == '<', c == '>', c == '&', c == '\u2028', c == '\u2029':
				bytes += 10
			}
		}
	}
	return bytes
}
