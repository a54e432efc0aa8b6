package state_test

import (
	"slices"
	"testing"

	"ecs/control/state"
)

func TestACopyRunsNothingOfTheOriginalAndWritesNotToItsLog(t *testing.T) {
	w := newWorld(t)
	w.all(state.Found{Cluster: "original"}, aBatch(1, 3), state.ChangeSettings{Set: map[string]string{"audit_log": "/a", "object_store": "file:///b", "key_rate": "1"}})
	w.live("runs", w.register("n1").ID)
	w.submit("waits")
	sn := restored(t, w.store.Copied("copy", w.now, "object_store"))
	if left := slices.Collect(sn.Unfinished()); len(left) > 0 || !sn.Batch(batchID(1)).Finished() || len(sn.Settings().Set) != 1 || sn.CopyOf() != "original" {
		t.Errorf("the copy of %q has the unfinished tasks %s, and the settings %v", sn.CopyOf(), taskIDs(left), sn.Settings().Set)
	}
}
