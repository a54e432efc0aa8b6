package api

import (
	"log/slog"
	"sync"
)

// WithWarnings has warn called with the Task.Warning that OpenSandbox gets, and when a call of a Sandbox learns that
// its files cannot be saved. The call itself is not affected. warn is called once for each new text, possibly by
// several goroutines. Without this option, the text goes to the default logger of log/slog.
func WithWarnings(warn func(text string)) Option { return func(c *Client) { c.warnings.warn = warn } }

// Warning returns the warning of the latest call into the sandbox, or "" if it had none. See WithWarnings.
func (s *Sandbox) Warning() string {
	w := &s.client.warnings
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest[s.id]
}

// maxWarnings limits the memory for the warnings of sandboxes that have ended. Beyond it, a warning may be repeated.
const maxWarnings = 1000

// warnings passes on each warning about a sandbox once.
type warnings struct {
	warn func(text string) // may be nil

	mu     sync.Mutex
	latest map[string]string // by the id of the task
}

// note handles the warning of one response. text is empty if the response has none.
func (w *warnings) note(task, text string) {
	isNew := w.replace(task, text)
	switch {
	case !isNew:
	case w.warn == nil:
		slog.Warn(text)
	default:
		w.warn(text)
	}
}

func (w *warnings) replace(task, text string) (isNew bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if text == "" {
		delete(w.latest, task)
		return false
	}
	isNew = w.latest[task] != text
	if w.latest == nil || len(w.latest) > maxWarnings {
		w.latest = make(map[string]string)
	}
	w.latest[task] = text
	return isNew
}
