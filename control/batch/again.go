package batch

import (
	"context"
	"errors"
	"slices"

	"ecs/control/state"
	"ecs/internal/task"
)

var errCannotCheck = &task.Error{Code: task.CodeBusy, Message: "the object store fails at the moment, so the retry cannot find out whether " +
	"results of successful items are gone: try again later, or leave those items out with --failed-only (failed_only in the API)"}

// again returns the indexes of the items that a retry of a finished batch runs, in order. These are the items that
// have succeeded neither in it nor in a later retry and, without failedOnly, those whose result is gone. An item that
// may run at most once is never repeated after it has succeeded.
func (s *Service) again(ctx context.Context, old *state.Batch, later []*state.Batch, failedOnly bool) (indexes []int, err error) {
	ends := make([]int, len(old.Ends))
	for end := range ends {
		ends[end] = end
	}
	runs, err := s.BestRuns(ctx, old, ends, later)
	if err != nil {
		return nil, err
	}
	repeat := make([]bool, len(runs))
	for end, run := range runs {
		repeat[end] = !run.Succeeded()
	}
	if !failedOnly && old.Template.Spec.Delivery != task.AtMostOnce {
		if err := s.markGone(ctx, runs, repeat); err != nil {
			return nil, err
		}
	}
	for end, wanted := range repeat {
		if wanted {
			indexes = append(indexes, old.Ends[end].Index())
		}
	}
	slices.Sort(indexes)
	return indexes, nil
}

// markGone sets gone[i] if runs[i] was successful, but the cluster no longer has its record, output or files.
func (s *Service) markGone(ctx context.Context, runs []Run, gone []bool) error {
	records, holders := s.Records(), newHolders()
	defer holders.wait()
	for i := 0; i < len(runs) && ctx.Err() == nil; i++ {
		if !runs[i].Succeeded() {
			continue
		}
		t, err := records.Get(ctx, runs[i].Batch, runs[i].End)
		switch {
		case errors.Is(err, errStoreFails):
			return errCannotCheck
		case err != nil:
			return err
		case t == nil || t.Result.LostFiles():
			gone[i] = true
		case len(t.Result.OnlyOnAgent()) > 0:
			holders.ask(t, func() error {
				err := s.keeping.Agents.Probe(ctx, t)
				if gone[i] = errors.Is(err, &task.Error{Code: task.CodeOutputLost}); gone[i] {
					return nil
				}
				return err
			})
		}
	}
	return ctx.Err()
}
