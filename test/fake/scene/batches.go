package scene

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"ecs/control/batch"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
)

// logAt commits commands as a leader would have at one time.
type logAt struct {
	surroundings
	at time.Time
}

func (l logAt) Propose(_ context.Context, c state.Command, _ string) (state.Outcome, error) {
	return l.scene.apply(l.at, c), nil
}

func (l logAt) Change(_ context.Context, c state.Command, _ string) error {
	return l.scene.apply(l.at, c).Err
}

// batches returns the real service for batches, whose changes happen at that time.
func (s *Scene) batches(at time.Time) *batch.Service {
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	if err != nil {
		s.t.Fatal(err)
	}
	return batch.New(logAt{surroundings{scene: s}, at}, place.Possible, box, slog.New(slog.DiscardHandler), batch.Keeping{})
}

// storeBatch stores a batch with the arguments of its items, which its page shows.
func (s *Scene) storeBatch(at time.Time, b state.Batch, args func(index int) []string) {
	service := s.batches(at)
	draft := service.NewDraft(b.Template.Owner)
	defer draft.Close()
	var err error
	for i := range b.Items {
		err = errors.Join(err, draft.Add(batch.Item{Args: args(i), Original: i}))
	}
	if err = errors.Join(err, draft.Complete(nil)); err == nil {
		_, err = service.Submit(s.t.Context(), b, draft)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// pauseBatch gives Key a batch that was paused before its first item.
func (w *workload) pauseBatch() {
	at := w.now.Add(-5 * time.Minute)
	t := jobs[0].task(at, 0)
	t.ID, t.Owner = batch.ID(t.ID), Key
	w.storeBatch(at, state.Batch{Template: t, Name: "too-fast", Items: 500, Parallel: 8}, noArgs)
	w.add(at, state.UpdateBatch{Batch: t.ID, Paused: new(true)})
	w.Pages["batch-paused"] = "batches/" + string(t.ID)
}

// schedule gives Key a nightly schedule whose last runs have ended in several ways, and a team one without a key.
func (w *workload) schedule() {
	at := w.now.UTC().Add(-3 * time.Hour).Truncate(24 * time.Hour).Add((3 - 4*24) * time.Hour)
	template := func(owner string) *task.Task {
		t := jobs[0].task(at, 0)
		t.ID, t.Owner = batch.ID(t.ID), owner
		return t
	}
	for name, owner := range map[string]string{"prices": Key, "stock-report": "team:etl"} {
		input := state.Batch{Template: template(owner), Items: 240, Parallel: 8, Timing: &state.Timing{Name: name, Cron: "0 3 * * *", TimeZone: "UTC"}}
		w.storeBatch(at, input, func(int) []string { return nil })
	}
	for _, refusal := range []string{"this key has no secret SHOP_TOKEN", "", "", ""} {
		at = at.Add(24 * time.Hour)
		c := state.SettleRun{Owner: Key, Name: "prices", Revision: w.store.Snapshot().Schedules().Find(Key, "prices").Revision,
			Run: state.Run{DueAt: at, Reason: refusal, Refused: refusal != ""}}
		if refusal == "" {
			c.Template = template(Key)
		}
		w.apply(at, c)
	}
	for b := range w.store.Snapshot().BatchesNamed(Key, "prices") {
		w.apply(at, state.StopBatch{Batch: b.ID(), Outcome: task.Cancelled})
	}
	w.Pages["schedule"] = "schedules/prices"
}
