// Package importer has almost no code of its own, so its compiled size is what importing the state costs.
package importer

import "ecs/control/state"

// Use reaches the types of the readers and of the writer.
func Use(state.Command) *state.Snapshot { return state.NewStore(state.Limits{}).Snapshot() }
