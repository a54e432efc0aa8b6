package route

import (
	"fmt"
	"net/http"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// NoteHeldResults tells a caller who has deleted a task or a batch what its space in the object store waits for. sn is
// the state after the deletion.
func NoteHeldResults(w http.ResponseWriter, sn *state.Snapshot, id task.ID) {
	if !sn.HeldResultsOf(id) {
		return
	}
	notice := "the newest backup still needs the deleted results, so their space in the object store is freed " +
		"with the next backup (`ecsctl cluster backup now`)"
	if sn.LogVersion() >= state.LogVersionFullStore {
		notice += ", or within seconds if the store is full"
	}
	w.Header().Set(api.HeaderNotice, notice)
}

// NoteHeldLayers is like NoteHeldResults for an owner's image, or the saved files of a sandbox, with that digest.
func NoteHeldLayers(w http.ResponseWriter, before, after *state.Snapshot, owner, digest string) {
	image := before.Images().Blob(owner, digest)
	if image == nil {
		return
	}
	allUsed := true
	held := make(map[string]bool) // an image can have a layer twice
	var heldBytes int64
	for _, layer := range before.Images().Layers(image) {
		if layer == nil || after.Images().BlobByID(layer.ID) != nil {
			continue
		}
		allUsed = false
		if !held[layer.ID] && after.Held(task.ID(layer.ID)) {
			held[layer.ID] = true
			heldBytes += layer.Bytes
		}
	}
	if allUsed {
		const notice = "the layers stay in the object store while other images, sandboxes, tasks or batches use them"
		w.Header().Set(api.HeaderNotice, notice)
	} else if heldBytes > 0 {
		const notice = "%s of deleted layers stay in the object store until the backups that need them expire " +
			"(backup_days), or an admin removes those with `ecsctl cluster backup rm`"
		w.Header().Set(api.HeaderNotice, fmt.Sprintf(notice, api.Size(heldBytes).Rounded()))
	}
}
