package state

import (
	"ecs/internal/access"
	"ecs/internal/task"
)

// Every attempt starts from a task that waits. Unlike the other ceilings, the one on isolation holds for all of those,
// however long ago they were accepted: Forbidding keeps new tasks out, and isolate changes the others.

// Isolated returns the spec with which accepted work starts its next container under the ceilings c, which may be nil.
func Isolated(s task.Spec, c *access.Ceilings) task.Spec {
	if c.NeedsGVisor() {
		return s.InGVisor()
	}
	return s
}

// isolate applies the ceiling on isolation to a task that no snapshot shares, and reports whether that has changed it.
// A paused sandbox stays as it is until it is resumed, because the ceiling may have been lifted by then.
func (c *change) isolate(t *task.Task) bool {
	if t.State != task.Pending || t.Paused != nil || t.Spec.Isolation == task.IsolationGVisor {
		return false
	}
	ceilings, _ := c.access.ceilings.Get([]byte(t.Owner))
	if !ceilings.NeedsGVisor() {
		return false
	}
	t.Spec = t.Spec.InGVisor()
	return true
}

// isolateWaiting applies the ceiling on isolation of a key that has just been stored to the tasks that already wait.
func (c *change) isolateWaiting(k *access.Key) {
	if !k.Ceilings.NeedsGVisor() {
		return
	}
	owner := k.Owner()
	for _, t := range valuesOf(c.tasks) {
		if t.Owner != owner {
			continue
		}
		next := *t
		if c.isolate(&next) {
			c.put(t, &next)
		}
	}
}

// refuseIsolation refuses a ceiling on isolation that the log version lacks, or with which no task could run.
func (c *change) refuseIsolation(ceilings *access.Ceilings) error {
	switch {
	case !ceilings.NeedsGVisor():
	case c.logVersion < LogVersionIsolation:
		return ErrLogVersionPending("the quota " + access.FieldIsolation)
	case ceilings.Memory > 0 && ceilings.Memory < task.MinGVisorMemory:
		return &task.Error{Code: task.CodeInvalidTask, Message: "the quota isolation needs a quota on memory of at " +
			"least 64MiB, because gVisor needs that for one task: raise --max-memory, or give --isolation any"}
	}
	return nil
}
