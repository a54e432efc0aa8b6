package webhook

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/armon/go-metrics"
	"github.com/tidwall/btree"

	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// The pause between the tries of a delivery doubles from firstPause to longestPause.
	firstPause, longestPause = 5 * time.Second, 15 * time.Minute
	// removeAfter is how long a finished delivery waits for others, so that they share a log entry.
	removeAfter = 250 * time.Millisecond
	// maxRemoved is how many deliveries one log entry removes.
	maxRemoved = 500
)

// job is a delivery that the leader works on. At any time it is in a line, in a call or paused.
type job struct {
	*state.Delivery
	target   *target.Target // nil if it can't be decrypted
	receiver string
	backoff  wait.Backoff
	tries    int
	due      time.Time // the end of its pause
	last     result
	took     time.Duration // by the last call
}

func (j *job) dueBefore(other *job) bool {
	if !j.due.Equal(other.due) {
		return j.due.Before(other.due)
	}
	return j.Of < other.Of || j.Of == other.Of && j.Index < other.Index
}

// term is the work of a Sender during one term of leadership. Only the goroutine of run uses its maps and lists.
type term struct {
	*Sender
	transport *http.Transport
	calls     sync.WaitGroup
	called    chan *job // receives each job whose call has ended

	seen     uint64 // the index up to which deliveries have become jobs
	owners   map[string]*lines
	paused   *btree.BTreeG[*job]
	finished []state.DeliveryID // not yet removed from the state
	remove   <-chan time.Time   // fires when they are to be removed
}

func newTerm(s *Sender, guard target.Guard) *term {
	return &term{Sender: s, transport: newTransport(s.cfg, guard), called: make(chan *job), owners: make(map[string]*lines), paused: btree.NewBTreeG((*job).dueBefore)}
}

func (t *term) run(ctx context.Context) error {
	defer t.transport.CloseIdleConnections()
	defer t.calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := t.takeNew(ctx)
	for {
		var resume <-chan time.Time
		if first, ok := t.paused.Min(); ok {
			resume = time.After(time.Until(first.due))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			changed = t.takeNew(ctx)
		case <-resume:
			j, _ := t.paused.PopMin()
			t.enqueue(ctx, j)
		case j := <-t.called:
			t.owners[j.Owner].ended(j, j.took < quickCall)
			t.conclude(ctx, j)
			t.startCalls(ctx, j.Owner)
		case <-t.remove:
			if err := t.removeFinished(ctx); err != nil {
				return err
			}
		}
	}
}

// takeNew makes jobs of the deliveries that are new. It returns a channel that closes when there may be more.
func (t *term) takeNew(ctx context.Context) <-chan struct{} {
	sn := t.cfg.State.Snapshot()
	for d := range sn.Deliveries(state.DeliveryID{Index: t.seen + 1}) {
		j := &job{Delivery: d, backoff: wait.Backoff{First: firstPause, Longest: longestPause, Jitter: true}}
		if to, err := target.Open(t.cfg.Seal.Open, d.Target, d.Owner); err == nil {
			j.target, j.receiver = to, strings.ToLower(to.URL.Host)
		}
		t.enqueue(ctx, j)
	}
	t.seen = sn.Index()
	t.dropRemoved(sn)
	return sn.WatchDeliveries()
}

// dropRemoved forgets the paused jobs whose deliveries a caller has removed. Otherwise they would take
// memory until their pause ends, without counting towards any limit. It has to look at every paused job,
// so it does nothing until there are more than twice as many of them as deliveries.
func (t *term) dropRemoved(sn *state.Snapshot) {
	if t.paused.Len() <= 2*sn.DeliveryCount() {
		return
	}
	for _, j := range t.paused.Items() {
		if !sn.HasDelivery(j.DeliveryID) {
			t.paused.Delete(j)
			t.note(j.Of, nil)
		}
	}
}

func (t *term) enqueue(ctx context.Context, j *job) {
	if t.owners[j.Owner] == nil {
		t.owners[j.Owner] = newLines()
	}
	t.owners[j.Owner].add(j)
	t.startCalls(ctx, j.Owner)
}

// startCalls starts as many calls of an owner as its limits allow. It drops the jobs whose
// deliveries a caller has removed.
func (t *term) startCalls(ctx context.Context, owner string) {
	ls := t.owners[owner]
	for j := ls.next(len(t.owners)); j != nil; j = ls.next(len(t.owners)) {
		if !t.cfg.State.Snapshot().HasDelivery(j.DeliveryID) {
			ls.ended(j, false)
			t.note(j.Of, nil)
			continue
		}
		t.calls.Go(func() {
			began := time.Now()
			if j.last = t.try(ctx, j); ctx.Err() != nil {
				return // the receiver is not to blame
			}
			j.took = time.Since(began)
			_ = wait.Send(ctx, t.called, j)
		})
	}
	if ls.idle() {
		delete(t.owners, owner)
	}
}

// try calls the receiver of a job, unless the owner's ceiling on hosts forbids that now. The node that accepted
// the webhook may not have known the newest ceiling.
func (t *term) try(ctx context.Context, j *job) result {
	if j.target != nil && !j.target.Within(t.cfg.State.Snapshot().CeilingsOf(j.Owner)) {
		return result{failure: "the receiver is not among the hosts that the key may reach (an admin can change this with `ecsctl keys update " + j.Owner + " --hosts`)"}
	}
	return call(ctx, t.transport, j.target, j.Delivery)
}

// conclude finishes or pauses a job whose call has ended.
func (t *term) conclude(ctx context.Context, j *job) {
	j.tries++
	now := time.Now()
	switch {
	case j.last.failure == "":
		t.count("delivered")
		t.finish(j)
	case j.last.gone || now.After(j.ExpiresAt()):
		t.count("given_up")
		t.log(ctx, slog.LevelWarn, "webhook given up", j)
		t.finish(j)
	default:
		t.count("failed")
		if j.tries == 1 {
			t.log(ctx, slog.LevelInfo, "webhook failed, and will be retried", j)
		}
		j.due = now.Add(max(j.backoff.Next(), j.last.retryAfter))
		t.paused.Set(j)
		t.note(j.Of, &ecsv1.DeliveryTries{Count: int32(j.tries), LastError: j.last.failure, Next: wire.FromTime(j.due)})
	}
}

func (t *term) count(result string) {
	t.cfg.Metrics.IncrCounterWithLabels([]string{"webhook", "calls"}, 1, []metrics.Label{{Name: "result", Value: result}})
}

func (t *term) log(ctx context.Context, level slog.Level, message string, j *job) {
	kind := "task"
	if j.Batch != nil {
		kind = "batch"
	} else if j.Run != nil {
		kind = "run"
	}
	t.cfg.Log.Log(ctx, level, message, kind, j.Of, "owner", j.Owner, "tries", j.tries, "reason", j.last.failure)
}

func (t *term) finish(j *job) {
	t.note(j.Of, nil)
	if t.finished = append(t.finished, j.DeliveryID); t.remove == nil {
		t.remove = time.After(removeAfter)
	}
}

func (t *term) removeFinished(ctx context.Context) error {
	for ids := range slices.Chunk(t.finished, maxRemoved) {
		if _, err := t.cfg.State.Propose(ctx, state.RemoveDeliveries{IDs: ids}, "remove finished webhooks"); err != nil {
			return err
		}
	}
	t.finished, t.remove = nil, nil
	return nil
}
