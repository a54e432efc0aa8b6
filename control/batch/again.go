package batch

import (
	"context"
	"errors"

	"ecs/control/state"
	"ecs/internal/task"
)

var errCannotCheck = &task.Error{Code: task.CodeBusy, Message: "the object store fails at the moment, so the retry cannot find out whether " +
	"results of successful items are gone: try again later, or leave those items out with --failed-only (failed_only in the API)"}

// again returns the indexes of the items that a retry of a finished batch runs, in order. These are the items that
// did not succeed and, without failedOnly, those whose result is gone. An item that may run at most once is never
// repeated after it has succeeded.
func (s *Service) again(ctx context.Context, old *state.Batch, failedOnly bool) (indexes []int, err error) {
	repeat := make([]bool, old.Items)
	for _, e := range old.Ends {
		repeat[e.Index()] = !e.Succeeded()
	}
	if !failedOnly && old.Template.Spec.Delivery != task.AtMostOnce {
		if err := s.markGone(ctx, old, repeat); err != nil {
			return nil, err
		}
	}
	for index, wanted := range repeat {
		if wanted {
			indexes = append(indexes, index)
		}
	}
	return indexes, nil
}

// markGone sets gone, by index, for the successful items whose record, output or files the cluster no longer has.
func (s *Service) markGone(ctx context.Context, b *state.Batch, gone []bool) error {
	records, holders := s.Records(), newHolders()
	defer holders.wait()
	for end := 0; end < len(b.Ends) && ctx.Err() == nil; end++ {
		e := b.Ends[end]
		if !e.Succeeded() {
			continue
		}
		t, err := records.Get(ctx, b, end)
		switch {
		case errors.Is(err, errStoreFails):
			return errCannotCheck
		case err != nil:
			return err
		case t == nil || t.Result.LostFiles():
			gone[e.Index()] = true
		case len(t.Result.OnlyOnAgent()) > 0:
			holders.ask(t, func() error {
				err := s.keeping.Agents.Probe(ctx, t)
				if gone[e.Index()] = errors.Is(err, &task.Error{Code: task.CodeOutputLost}); gone[e.Index()] {
					return nil
				}
				return err
			})
		}
	}
	return ctx.Err()
}
