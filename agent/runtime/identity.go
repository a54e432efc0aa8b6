package runtime

import "ecs/internal/task"

// IdentityHolder is implemented by containers that can be given identity tokens.
type IdentityHolder interface {
	// SetIdentity replaces the files of StartRequest.Identity, and removes those that are missing from its argument. It
	// is called after Start has returned nil, or after Adopt. After an error the call has to be repeated.
	SetIdentity(task.IdentityFiles) error
}
