package calls

import (
	"strings"

	"ecs/internal/sandbox"
)

// cutOnStart returns the value of sandbox.OnStartVariable, and the other variables.
func cutOnStart(env []string) (script string, others []string) {
	for _, variable := range env {
		if value, ok := strings.CutPrefix(variable, sandbox.OnStartVariable+"="); ok {
			script = value
		} else {
			others = append(others, variable)
		}
	}
	return script, others
}

// Prepared runs the script for the start of an idle task, if it has one. It must be called once, when the container has
// the task's files and working directory. It does not block.
func (h *Helper) Prepared() {
	if h.onStart == "" {
		return
	}
	go func() {
		defer h.server.starting.Done()
		_ = h.server.commands.Start(new(sandbox.OnStart(h.onStart))) // without a shell, the task is still of use for its files
	}()
}
