// Package shares limits the memory that the requests of each owner, and those of all, use on a node.
package shares

import "sync"

// Memory counts bytes by owner. Its methods are safe for concurrent use.
type Memory struct {
	Own, All int64 // the limits for one owner, and for all together

	mu      sync.Mutex
	used    int64
	byOwner map[string]int64
}

// Add counts n more bytes, or fewer if n is negative. It returns false, and counts nothing, if they
// exceed a limit.
func (m *Memory) Add(owner string, n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.byOwner[owner] + n
	if own > m.Own || m.used+n > m.All {
		return false
	}
	if m.byOwner == nil {
		m.byOwner = make(map[string]int64)
	}
	m.used += n
	if m.byOwner[owner] = own; own == 0 {
		delete(m.byOwner, owner)
	}
	return true
}

// Used returns how many bytes are counted.
func (m *Memory) Used() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}
