package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/resultcsv"
	"ecs/proto/api"
)

// session follows one batch until it has finished, and prints its results.
type session struct {
	client *api.Client
	how    *printing
	screen *screen
	// abandons is true if the batch is cancelled when nobody takes its output any more.
	abandons  bool
	cancelled atomic.Bool // the cluster has confirmed this command's cancellation
	// awaited is the unfinished retry that the results wait for, if there is one.
	awaited *api.Batch

	printed int // how many items were printed completely, or skipped
	report  report
	table   *resultcsv.Table // for --csv; nil until the first result
}

func newSession(e *cli.Env, client *api.Client, how *printing) *session {
	cli.HoldSIGPIPE()
	screen := newScreen(e.Console)
	return &session{client: client, how: how, screen: screen, printed: how.skip, report: report{client: client, how: how, screen: screen}}
}

func (s *session) cancel(ctx context.Context, id string) {
	_, err := s.client.CancelBatch(ctx, id)
	if err == nil {
		s.cancelled.Store(true)
	} else if ctx.Err() == nil {
		s.screen.say("can't cancel the batch: %s", cli.Printable(err.Error()))
	}
}

// follow prints the results of a batch, and then what went wrong. It returns nil only if every item
// has succeeded and everything was delivered.
func (s *session) follow(ctx context.Context, b *api.Batch) error {
	watch, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { s.watch(watch, cmp.Or(s.awaited, b)) })
	err := s.printAll(ctx, b)
	stop()
	watching.Wait() // so that nothing is printed after the end
	if err != nil {
		return s.brokeOff(ctx, b, err)
	}
	s.sayIfNotCopied(b)
	if err := cmp.Or(s.checkFields(), s.checkUnmixed(b), s.report.conclude(ctx, b)); err != nil {
		return err
	}
	if s.showsProgress() {
		s.screen.say("%s succeeded", items(b.Counts.Items))
	}
	return nil
}

// printAll prints all results. It fetches each item's output as soon as the item has ended, even if
// that can't be printed yet, because the cluster may forget it before a slow earlier item ends.
func (s *session) printAll(ctx context.Context, b *api.Batch) error {
	waiting := newBacklog(b.Counts.Items, heldInMemory)
	defer waiting.close()
	large := make(map[int]*item) // by place; the backlog has an empty printout for each
	seen := 0
	for r, err := range s.results(ctx, b.ID, time.Duration(b.Spec.Lease)) {
		if err != nil {
			return err
		}
		place := seen
		if seen++; s.how.ordered() {
			place = r.Index
		}
		if place < s.how.skip {
			s.report.add(&item{BatchResult: r})
			continue
		}
		it, next, err := s.fetchRendered(ctx, b, r, place == 0)
		if err != nil {
			return err
		}
		s.report.announce(ctx, b, it)
		if it.large {
			large[place] = it.withoutData()
		} else {
			s.report.add(it)
		}
		ok := true
		if place != s.printed {
			ok, err = false, waiting.put(place, next)
		}
		for ; ok && err == nil; next, ok, err = waiting.take(s.printed) {
			if it := large[s.printed]; it != nil {
				delete(large, s.printed)
				err = s.printLarge(ctx, b, it)
			} else {
				err = s.screen.print(next)
			}
			if err != nil {
				return err
			}
			s.printed++
		}
		if err != nil {
			return err
		}
	}
	if !s.how.failed && s.printed < b.Counts.Items {
		return fmt.Errorf("the cluster has sent no result for item %d", s.printed)
	}
	if s.how.csv {
		return s.finishTable(ctx, b)
	}
	return nil
}

// brokeOff ends a session that has not printed everything, and says how to continue.
func (s *session) brokeOff(ctx context.Context, b *api.Batch, cause error) error {
	if errors.Is(cause, &api.Problem{Code: api.CodeNotFound}) {
		return fmt.Errorf("the cluster no longer has batch %s: %w", b.ID, cause)
	}
	if s.how.retries && errors.Is(cause, &api.Problem{Code: api.CodeBadRequest}) {
		return fmt.Errorf("the control node may be too old for --retries and --csv; upgrade it, or print each batch by itself: %w", cause)
	}
	if cli.IsWriteError(cause) && s.abandons {
		s.cancel(ctx, b.ID) // nobody else would
	}
	// The command that continues lists all failures, but can't know what this one has missed.
	s.warnOfTable()
	s.report.sayMissing()
	s.report.refused.summarize(s.screen)
	if running := cmp.Or(s.awaited, b); !running.Finished() {
		s.screen.say("%s", s.fate(running.ID))
	}
	s.screen.say("to print the remaining results: %s", s.how.resultsCommand(b.ID, s.printed))
	if ctx.Err() != nil {
		return cli.Exit(cli.ExitFailed, nil)
	}
	return cause
}

// fate says what becomes of a batch that this command leaves.
func (s *session) fate(id string) string {
	if s.cancelled.Load() {
		return fmt.Sprintf("batch %s was cancelled; `%s` runs the items that have not succeeded", id, s.how.retryCommand(id))
	}
	return fmt.Sprintf("batch %s continues without this command; `%s` ends it", id, s.how.command("cancel", id))
}
