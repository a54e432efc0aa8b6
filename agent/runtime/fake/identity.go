package fake

import "ecs/internal/task"

// SetIdentity implements runtime.IdentityHolder. It fails while the engine is down.
func (h *handle) SetIdentity(files task.IdentityFiles) error {
	e := h.view.e
	e.mu.Lock()
	defer e.mu.Unlock()
	if h.dead() {
		return errCrashed
	}
	if e.mu.down == nil {
		h.identity.Store(&files)
	}
	return e.mu.down
}

// Identity returns the files with identity tokens that the program of an attempt would find.
func (e *Engine) Identity(id task.AttemptID) task.IdentityFiles {
	if c := e.find(id); c != nil {
		return *c.identity.Load()
	}
	return nil
}
