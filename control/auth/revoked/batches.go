package revoked

import (
	"context"
	"errors"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// lookEvery is how often StopBatches looks at the batches while no key changes. An item that ran at the revocation may
// return to the queue, and a team may store the credentials for a batch's registry later.
const lookEvery = 5 * time.Second

// Log is the replicated log; see peer.Client.
type Log interface {
	Snapshot() *state.Snapshot
	Change(ctx context.Context, cmd state.Command, what string) error
}

// StopBatches ends the remaining items of the batches that revocations stop, until ctx ends. Each item would otherwise
// take a node only to fail there, and those of a paused batch would wait for ever. Running items may finish.
// The leader runs it.
func StopBatches(ctx context.Context, log Log) error {
	for {
		sn := log.Snapshot()
		changed := sn.WatchKeys()
		for b := range sn.OpenBatches() {
			if !hasItemsToEnd(sn, b) {
				continue
			}
			why := whyBatch(sn, b)
			if why == "" {
				continue
			}
			stop := state.StopBatch{Batch: b.ID(), Outcome: task.StartFailed, Reason: why, Waiting: true}
			err := log.Change(ctx, stop, "stop batch "+string(b.ID()))
			if err != nil && !errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
				return err
			}
		}
		if err := wait.Either(ctx, lookEvery, changed, nil); err != nil {
			return err
		}
	}
}

// hasItemsToEnd reports whether the command of StopBatches would change a batch.
func hasItemsToEnd(sn *state.Snapshot, b *state.Batch) bool {
	hasUnstarted := b.StopAs == "" && b.Started < b.Items
	hasWaiting := b.Queued+b.Held > 0 && sn.LogVersion() >= state.LogVersionEndedAccess
	return b.Stored() && (hasUnstarted || hasWaiting)
}
