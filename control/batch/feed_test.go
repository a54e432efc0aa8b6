package batch

import (
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestABatchWhoseFilesNeverComeEnds(t *testing.T) {
	s, id := newService(t), ID("1")
	template := &task.Task{ID: id, Spec: task.Spec{AwaitFiles: true, Retention: time.Hour}}
	begin := state.StoreBatch{ID: id, Begin: &state.Batch{Template: template, Items: 1, Parallel: 1, PieceCount: 1}, Pieces: []state.Piece{{}}}
	if err := s.log.Change(t.Context(), begin, ""); err != nil {
		t.Fatal(err)
	}
	f := &feeder{Service: s}
	if commands, _ := f.plan(s.log.Snapshot(), time.Now().Add(filesWithin/2)); len(commands) != 0 {
		t.Errorf("got %+v, want it to wait", commands)
	}
	commands, _ := f.plan(s.log.Snapshot(), time.Now().Add(filesWithin+time.Minute))
	if len(commands) != 1 || s.log.Change(t.Context(), commands[0], "") != nil {
		t.Fatalf("got %+v, want one command that ends it", commands)
	}
	if b := s.log.Snapshot().Batch(id); !b.Finished() || b.StopAs != task.StartFailed || !strings.Contains(b.StopReason, "within an hour") {
		t.Errorf("got %s: %s", b.StopAs, b.StopReason)
	}
}
