package e2b_test

import (
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/test/fake/apitest"
)

func TestFailingSavesShowInTheMetadataAndTheLogs(t *testing.T) {
	w := savingWorld(t, scripted)
	ann := apitest.E2BKey("ann")
	box, _ := w.Create("ann", `{"allow_internet_access":false,"templateID":"busybox","metadata":{"a":"b"}}`)
	path := "/sandboxes/" + string(box.ID)
	w.Apply(state.NoteSaveError{AttemptID: box.Live().AttemptID(box.ID), Reason: "no space" + strings.Repeat("ä", 500)})
	w.Want(200, `"a":"b","ecs_save_error":"no space`, "GET", path, "", ann...)
	w.Want(200, "would lose all its files", "GET", path+"/logs", "", ann...)
	w.Apply(state.NoteSaveError{AttemptID: box.Live().AttemptID(box.ID)})
	w.Want(200, `"metadata":{"a":"b"}`, "GET", path, "", ann...)
}
