package batch

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// results iterates over the results of a batch. If the cluster answers but can't get at them, as while its
// object store is down, it waits as long as a download from that store would. It waits at least as long for control nodes that are
// away, whatever the lease of the items, because the batch continues when they are back.
func (s *session) results(ctx context.Context, id string, lease time.Duration) iter.Seq2[*api.BatchResult, error] {
	return func(yield func(*api.BatchResult, error) bool) {
		o := api.ResultOptions{Unsuccessful: s.how.failed, Retries: s.how.retries}
		outage := cli.Outage{Work: "the batch", Lasts: max(lease, api.StorePatience), Say: s.screen.say}
		var giveUp time.Time // zero while results arrive
		for {
			var r *api.BatchResult
			var err error
			for r, err = range s.client.FollowBatch(ctx, id, o) {
				if err == nil {
					outage.Over()
					if o.After, giveUp = r.Position, (time.Time{}); !yield(r, nil) {
						return
					}
				}
			}
			if err == nil {
				return
			}
			passes := s.onlyResultsFail(ctx, id, err)
			if !passes && outage.Outlast(ctx, err) {
				continue
			}
			if passes && giveUp.IsZero() {
				giveUp = time.Now().Add(api.StorePatience)
				s.screen.say("the cluster can't read the results now, so this command keeps trying for %s: %s", api.Duration(api.StorePatience), cli.Printable(err.Error()))
			}
			if !passes || time.Now().After(giveUp) || wait.Sleep(ctx, time.Second) != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// onlyResultsFail reports whether the results of a batch are unavailable although the batch itself is not.
func (s *session) onlyResultsFail(ctx context.Context, id string, cause error) bool {
	if refusal, ok := errors.AsType[*api.Problem](cause); !ok || refusal.Status != http.StatusServiceUnavailable {
		return false
	}
	_, err := s.client.Batch(ctx, id, 0)
	return err == nil
}
