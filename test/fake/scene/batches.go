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
