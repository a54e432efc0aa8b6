package batch

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestOnlyTheItemsWhoseFilesNeverComeEnd(t *testing.T) {
	s, id := newService(t), ID("1")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.log.Change(t.Context(), state.UseLogVersion{LogVersion: state.LogVersionWholeBatches}, ""))
	d := s.NewDraft("ann")
	defer d.Close()
	must(d.Add(Item{}))
	must(d.Add(Item{Original: 1}))
	must(d.Complete())
	_, err := s.Submit(t.Context(), state.Batch{Template: &task.Task{ID: id}, Parallel: 2, ItemFilesOf: id}, d)
	must(err)
	must(s.log.Change(t.Context(), state.NoteItemFiles{Batch: id, Bundle: task.Bundle{Name: "files", Bytes: 8, Count: 1}}, ""))
	f := &feeder{Service: s}
	for range 2 {
		commands, _ := f.plan(s.log.Snapshot(), time.Now().Add(filesWithin+time.Minute))
		for _, cmd := range commands {
			must(s.log.Change(t.Context(), cmd, ""))
		}
	}
	if b := s.log.Snapshot().Batch(id); b.Started != 1 || len(b.Ends) != 1 || b.StopAs != task.StartFailed {
		t.Errorf("got %d started items, and %d that ended as %q; want one of each", b.Started, len(b.Ends), b.StopAs)
	}
}
