// Package schedules builds states with schedules for tests.
package schedules

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// Owner has all schedules of a State.
const Owner = "ann"

// State is a replicated state whose commands are applied at the time Now.
type State struct {
	*state.Store
	Now   time.Time
	t     testing.TB
	index uint64
}

// New returns an empty state in the middle of a month.
func New(t testing.TB) *State {
	return &State{Store: state.NewStore(state.Limits{}), Now: time.Date(2030, 1, 15, 12, 0, 0, 0, time.UTC), t: t}
}

// Do applies commands, which must succeed.
func (s *State) Do(commands ...state.Command) {
	s.t.Helper()
	for _, c := range commands {
		s.index++
		m := state.ToWire(c, s.Now)
		state.Stamp(m, version.Log)
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{m}})
		if err != nil {
			s.t.Fatal(err)
		}
		if out, err := s.Apply(s.index, entry); err != nil || out[0].Err != nil {
			s.t.Fatalf("%T: %v, %v", c, err, out)
		}
	}
}

// Batch stores a batch. The caller sets its number of items, and the fields that make it special.
func (s *State) Batch(b state.Batch) task.ID {
	b.Template, b.Parallel, b.PieceCount = s.template(), b.Items, 1
	s.Do(state.StoreBatch{ID: b.ID(), Begin: &b, Pieces: []state.Piece{{}}})
	return b.ID()
}

// Monthly stores a schedule with two items.
func (s *State) Monthly(name string) {
	s.Batch(state.Batch{Items: 2, Timing: &state.Timing{Name: name, Cron: "@monthly", TimeZone: "UTC"}})
}

// Start starts a run of a schedule, and returns its batch.
func (s *State) Start(name string) task.ID {
	t, revision := s.template(), s.Snapshot().Schedules().Find(Owner, name).Revision
	s.Do(state.SettleRun{Owner: Owner, Name: name, Revision: revision, Run: state.Run{DueAt: s.Now, Manual: true}, Template: t})
	return t.ID
}

// Cancel turns the items of a batch into tasks, and ends them.
func (s *State) Cancel(id task.ID) task.ID {
	items := make([]state.StartedItem, s.Snapshot().Batch(id).Items)
	s.Do(state.StartItems{Batch: id, Items: items}, state.StopBatch{Batch: id, Outcome: task.Cancelled})
	return id
}

func (s *State) template() *task.Task {
	id := task.ID(fmt.Sprintf("%0*d", state.BatchIDLength, s.index))
	return &task.Task{ID: id, Owner: Owner, Spec: task.Spec{Image: "busybox:1"}.WithDefaults(task.V2, false)}
}
