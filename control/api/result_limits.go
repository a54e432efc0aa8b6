package api

import (
	"fmt"
	"net/http"
	"strings"

	"ecs/control/objects"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// maxResultOf returns how many bytes a task may keep of each stream, and of its files, if its owner
// has the ceilings c. Both arguments may be nil.
func maxResultOf(store *objects.Store, c *access.Ceilings) int64 {
	if c == nil || c.LargestResult() == 0 {
		return store.MaxResult()
	}
	return min(store.MaxResult(), c.LargestResult())
}

// storeIsPending reports whether this node has an object store that it can't use with the log
// version that it knows.
func storeIsPending(store *objects.Store) bool { return store.Configured() && !store.Enabled() }

// keepSmallFiles limits the files of a task to what the released Go clients and ecsctl can fetch, unless the
// request chooses a size. They would take a larger tar for damaged. They send the default User-Agent of Go.
func keepSmallFiles(r *http.Request, s *task.Spec, store *objects.Store) {
	if len(s.Outputs) > 0 && s.MaxOutputs == 0 && store.Enabled() && strings.HasPrefix(r.UserAgent(), "Go-http-client/") {
		s.MaxOutputs = task.MaxOutputsBytes
	}
}

// fitResults fits max_output and max_outputs to what the cluster and the ceilings c allow. s already
// has its other defaults. Sizes up to task.MaxOutput are lowered instead of refused, because ecsctl and
// API v1 ask for that much on their own. A larger size that only c forbids is left for permit to refuse.
func fitResults(s *task.Spec, store *objects.Store, c *access.Ceilings) error {
	most := maxResultOf(store, c)
	if len(s.Outputs) > 0 && s.MaxOutputs == 0 && most != task.MaxOutputsBytes { // older log versions have only zero
		s.MaxOutputs = most
	}
	var faults []task.Fault
	fit := func(pointer string, size *int64) {
		if *size <= task.MaxOutput {
			*size = min(*size, most)
		} else if *size > store.MaxResult() {
			faults = append(faults, task.Fault{Pointer: pointer, Detail: beyondCluster(store)})
		}
	}
	fit("/max_output", &s.MaxOutput)
	fit("/max_outputs", &s.MaxOutputs)
	if faults != nil && storeIsPending(store) {
		return state.ErrLogVersionPending(fmt.Sprintf("keeping more than %s of a result", api.Size(task.MaxOutput)))
	}
	return refusalFor(task.CodeInvalidTask, faults)
}

// beyondCluster explains the cluster's limit on results, and who can change it.
func beyondCluster(store *objects.Store) string {
	most := api.Size(store.MaxResult())
	if !store.Configured() {
		return fmt.Sprintf("must be at most %s, because this cluster has no object store (whoever operates the control nodes can add one with their setting object_store)", most)
	}
	return fmt.Sprintf("must be at most %s in this cluster (whoever operates the control nodes can change this with their setting max_result)", most)
}
