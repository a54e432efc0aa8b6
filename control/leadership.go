package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/auth/revoked"
	"ecs/control/cluster/settings"
	"ecs/control/sandbox/pause"
	"ecs/control/store/inputs"
	"ecs/internal/wait"
)

// restartPause is the time after which work of the leader that has failed starts again.
const restartPause = 100 * time.Millisecond

// terms runs the leader's goroutines while this node leads. Those of one term have ended
// before those of the next begin.
func (s *Server) terms(ctx context.Context) error {
	if err := wait.Signal(ctx, s.replica.Ready()); err != nil {
		return err
	}
	for {
		term, leading, changed := s.replica.Leadership()
		if !leading {
			_ = wait.Signal(ctx, changed) // ctx is checked below
		} else if err := s.term(ctx, term); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("the leader's work was interrupted", "term", term, "err", err)
			_ = wait.Either(ctx, restartPause, changed, nil)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// term runs the leader's goroutines until the term ends. It fails if they can't begin.
func (s *Server) term(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer cancel()
		for {
			now, leading, changed := s.replica.Leadership()
			if !leading || now != term || wait.Signal(ctx, changed) != nil {
				return nil
			}
		}
	})
	g.Go(func() error { return s.lead(ctx, term) })
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// lead runs the leader's goroutines, after everything that earlier leaders committed is
// applied.
func (s *Server) lead(ctx context.Context, term uint64) error {
	s.tasklog.Leads(term)
	if err := s.replica.Barrier(ctx); err != nil {
		return fmt.Errorf("apply the entries before term %d: %w", term, err)
	}
	// No key is valid before that, so schedules would be stopped.
	if err := wait.Signal(ctx, s.peers.Synced()); err != nil {
		return err
	}
	s.settings.Refresh() // the parts below must not begin with the settings of an older state
	if err := s.Roster.NameCluster(ctx); err != nil {
		return err
	}
	s.cfg.Log.Info("leading", "term", term)
	s.cfg.Audit.Note(ctx, "leading", slog.Uint64("term", term))
	defer s.cfg.Log.Info("no longer leading", "term", term)
	all := &duties{log: s.cfg.Log, metrics: s.cfg.Metrics}
	defer all.running.Wait()
	all.start(ctx, "sessions", func(ctx context.Context) error { return s.sessions.Lead(ctx, term) })
	all.start(ctx, "place_tasks", s.scheduler.Schedule)
	all.start(ctx, "feed_batches", s.batches.Feed)
	all.start(ctx, "stop_revoked_batches", func(ctx context.Context) error { return revoked.StopBatches(ctx, s.peers) })
	all.start(ctx, "run_schedules", func(ctx context.Context) error { return s.Membership.Undisputed(ctx, s.schedules.Lead) })
	all.start(ctx, "move_results", s.batches.Move)
	all.start(ctx, "expire_batches", s.batches.Expire)
	all.start(ctx, "expire_images", s.images.Expire)
	all.start(ctx, "pause_sandboxes", s.sandboxes.Pauses.Deadlines)
	all.start(ctx, "expire_idle_sandboxes", pause.IdleTimeouts{Service: s.sandboxes.Pauses}.Run)
	all.start(ctx, "retry_pauses", s.sandboxes.Pauses.RetryWanted)
	all.start(ctx, "save_sandboxes", s.sandboxes.Pauses.SavePeriodically)
	all.start(ctx, "store_sandbox_images", s.sandboxes.Pauses.StoreImagesEarly)
	all.start(ctx, "send_files", func(ctx context.Context) error { return inputs.NewSender(s.files, s.batches, s.relay).Run(ctx) })
	all.start(ctx, "keep_voters", s.Roster.KeepVoters)
	all.start(ctx, "forget_nodes", s.Roster.ForgetGone)
	all.start(ctx, "rotate_gossip_keys", s.Rotator.Lead)
	all.start(ctx, "create_first_key", s.Keys.CreateFirst)
	all.start(ctx, "expire_keys", s.Keys.RecordExpiries)
	all.start(ctx, "finalize_upgrade", s.upgrader.Lead)
	all.start(ctx, "clean_store", func(ctx context.Context) error { return s.Membership.Undisputed(ctx, s.cleaner.Lead) })
	all.start(ctx, "prune_backups", func(ctx context.Context) error {
		return s.Membership.Undisputed(ctx, s.backups.NewPruner().Lead)
	})
	following := func(duty string, run func(context.Context, *settings.Values) error, names ...string) {
		all.start(ctx, duty, func(ctx context.Context) error { return s.settings.Follow(ctx, names, run) })
	}
	following("expire_tasks", func(ctx context.Context, v *settings.Values) error {
		return s.scheduler.Reap(ctx, v.RecordLimit())
	}, "max_finished")
	following("compare_states", func(ctx context.Context, v *settings.Values) error { return s.comparer.Lead(ctx, v.CompareInterval) }, "compare_interval")
	following("call_webhooks", func(ctx context.Context, v *settings.Values) error {
		return s.Membership.Undisputed(ctx, func(ctx context.Context) error { return s.webhooks.Lead(ctx, v.WebhookGuard, v.WebhookPause) })
	}, "webhook_allow", "webhook_pause")
	return nil
}
