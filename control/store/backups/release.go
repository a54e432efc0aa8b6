package backups

import (
	"context"
	"time"

	"ecs/control/state"
	"ecs/internal/wait"
)

// releaseEvery is how often a node checks whether deleted results take space in a full store.
const releaseEvery = 2 * time.Second

// ReleaseResults lets the leader delete the results that stay only for the newest backup, whenever the store is full.
// They would otherwise wait for the next backup, for which there is no space. Every control node runs ReleaseResults
// until ctx ends, because the store may refuse only the large writes of one node.
func (s *Service) ReleaseResults(ctx context.Context) error {
	for wait.Sleep(ctx, releaseEvery) == nil {
		sn := s.cfg.State.Snapshot()
		held := sn.Backups().HeldResults
		canRelease := held > 0 && sn.LogVersion() >= state.LogVersionFullStore
		if !canRelease || !s.cfg.Monitor.Full() {
			continue
		}
		err := s.cfg.State.Change(ctx, state.ForgetBackups{ReleaseResults: true}, "release deleted results")
		if err == nil { // otherwise the next round tries again
			s.cfg.Log.Warn("the object store is full, so deleted results no longer stay for the newest backup",
				"folders", held)
		}
	}
	return ctx.Err()
}
