package calls

import (
	"strings"
	"sync"

	"golang.org/x/sys/unix"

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

// origins knows the process groups of the start command. A daemon leaves both its group and its parent, so these are
// taken to be all groups that exist before the first other command starts.
type origins struct {
	hasOnStart bool // hasOnStart does not change while calls are served.

	mu     sync.Mutex
	groups map[int]bool // groups is nil until another command starts.
}

// beforeCommand must be called before a caller's command starts. pids lists the container's processes.
func (o *origins) beforeCommand(pids func() ([]int, error)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.hasOnStart || o.groups != nil {
		return
	}
	o.groups = map[int]bool{}
	all, _ := pids() // After an error, all processes count as the user's.
	for _, pid := range all {
		if group, err := unix.Getpgid(pid); err == nil {
			o.groups[group] = true
		}
	}
}

// isOnStart reports whether a process group stems from the start command.
func (o *origins) isOnStart(group int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.hasOnStart && (o.groups == nil || o.groups[group])
}
