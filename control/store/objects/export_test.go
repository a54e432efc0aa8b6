package objects

import "ecs/internal/shares"

// LimitMemory lets one owner begin only that many small uploads, and returns the pool of their memory.
func (s *Store) LimitMemory(uploads int64) *shares.Pool {
	s.memory = shares.NewPool(2 * uploads * firstRoom)
	return s.memory
}
