package batch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
)

const (
	// A batch keeps twice as many items in the queue as it has running, and at least minQueued. That
	// lets it fill a cluster quickly, while the other tasks of its key wait for only a few of its items.
	minQueued = 64
	// maxStarted limits the items of one command.
	maxStarted = 1000
	// largestItem is more than the state.Size of any item's task.
	largestItem = 4 << 20
	// maxProposals is how many commands the feeder proposes at once.
	maxProposals = 256
	// lookEvery is how often the feeder looks at batches that have not changed, because their
	// deadlines may have passed, or the queue may have room again.
	lookEvery = time.Second
	// restFactor limits the time that the feeder spends looking at batches. After each look, it rests
	// for that many times as long as the look took.
	restFactor = 9
	// filesWithin is how long a batch waits for its files, as an attempt does for its own. The time
	// begins again whenever the files of more items arrive.
	filesWithin = time.Hour
)

// Feed turns the items of batches into tasks, until ctx ends.
func (s *Service) Feed(ctx context.Context) error {
	s.turns.Store(newTurns(s.log))
	defer s.turns.Store(nil)
	f := &feeder{Service: s, began: time.Now()}
	for {
		sn, looked := s.log.Snapshot(), time.Now()
		changed := sn.WatchBatches()
		commands, some := f.plan(sn, looked)
		rest := restFactor * time.Since(looked)
		var g errgroup.Group
		g.SetLimit(maxProposals)
		for _, cmd := range commands {
			g.Go(func() error {
				_, err := s.log.Propose(ctx, cmd, "continue a batch")
				return err
			})
		}
		err := g.Wait()
		switch {
		case err != nil:
		case !some:
			err = wait.Signal(ctx, changed)
		case len(commands) == 0:
			_ = wait.Sleep(ctx, rest) // ctx is checked next
			fallthrough
		default:
			err = wait.Either(ctx, f.pause, changed, nil)
		}
		if err != nil {
			return err
		}
	}
}

// feeder decides what the batches need next.
type feeder struct {
	*Service
	began   time.Time          // when this node began to lead
	readers map[task.ID]*Items // of the batches that have items to start
	pause   time.Duration      // after which the last plan is outdated, even if no batch changes
}

// plan returns the commands that are due, and whether any batch is unfinished.
func (f *feeder) plan(sn *state.Snapshot, now time.Time) (commands []state.Command, some bool) {
	f.pause = lookEvery
	room := f.crowding(sn)
	readers, planned := make(map[task.ID]*Items), make(map[string]state.Waiting)
	for b := range sn.OpenBatches() {
		some = true
		if (b.AwaitsFiles() || b.NextItemLacksFiles()) && now.Sub(b.StoredAt) >= filesWithin {
			commands = append(commands, state.StopBatch{Batch: b.ID(), Outcome: task.StartFailed,
				Reason: "the files that the batch waits for did not reach the object store within an hour: submit it again" + orRetry(b)})
		}
		if state.Releasable(b) > 0 && sn.ReleasesAtRate(b) {
			cmd, pause := f.turns.Load().of(b).release(sn, b, now)
			f.pause = min(f.pause, pause)
			if cmd != nil {
				commands = append(commands, cmd)
			}
		}
		if !b.Stored() || b.AwaitsFiles() || b.StopAs != "" || b.Started == b.Items {
			continue
		}
		t := b.Template
		if readers[t.ID] = f.readers[t.ID]; readers[t.ID] == nil {
			readers[t.ID] = f.Items(b)
		}
		// Control nodes that were lost before a recovery may have started more items than this state shows.
		if state.AcceptedAt(t) < sn.RecoveredAt() {
			if now.Sub(f.began) < t.Spec.Lease+task.LeaseMargin {
				continue
			}
			if t.Spec.Delivery == task.AtMostOnce {
				commands = append(commands, state.StopBatch{Batch: t.ID, Outcome: task.NodeLost, Reason: "the cluster was recovered; it may have run"})
				continue
			}
		}
		if room.holds(b) || f.overflows(sn, b) {
			continue
		}
		more := planned[t.Owner]
		if n := wanted(sn, b, more); n > 0 {
			if cmd := f.startPaced(b, readers[t.ID], n, now); cmd != nil {
				n = startedBy(cmd)
				planned[t.Owner] = state.Waiting{Tasks: more.Tasks + n, Bytes: more.Bytes + int64(n)*state.Size(t)}
				commands = append(commands, cmd)
			}
		}
	}
	f.readers = readers
	return commands, some
}

// wanted returns how many items of a batch should enter the queue now. planned are those of its
// owner's other batches that are about to.
func wanted(sn *state.Snapshot, b *state.Batch, planned state.Waiting) int {
	if b.Held > 0 {
		return 0 // those come first
	}
	target := max(minQueued, 2*b.Running)
	if b.Queued > target/2 {
		return 0 // fewer and larger commands cost less
	}
	if queueFull(sn) {
		return 0 // the state might refuse the item, and the log would fill with commands that do nothing
	}
	return min(target-b.Queued, b.Startable(), maxStarted, ownRoom(sn, b, planned))
}

// queueFull reports whether the cluster may have no room for another waiting task.
func queueFull(sn *state.Snapshot) bool {
	all := sn.Counts()
	return max(all.Pending, all.BackingOff) >= state.DefaultMaxPending || max(all.PendingBytes, all.BackingOffBytes) > state.DefaultMaxPendingBytes-largestItem
}

// ownRoom returns how many more items of a batch its owner may have waiting. Half of each of the owner's limits stays
// free for its other tasks.
func ownRoom(sn *state.Snapshot, b *state.Batch, planned state.Waiting) int {
	own := sn.WaitingOf(b.Template.Owner)
	room := state.DefaultMaxPendingBytes/4 - own.Bytes - own.BackingOffBytes - planned.Bytes
	n := int(room / state.Size(b.Template))
	if b.Quota > 0 {
		// Held items lower the quota instead of filling its half, or a paused batch could stop all others for good.
		half := (b.Quota - own.HeldItems + 1) / 2
		n = min(n, half-own.Tasks-(own.BackingOff-own.HeldItems)-planned.Tasks)
	}
	return n
}

// start returns the command that starts up to n items. If they can't be read, it returns one that
// ends the batch.
func (f *feeder) start(b *state.Batch, items *Items, n int) state.Command {
	cmd := state.StartItems{Batch: b.ID(), First: b.Started}
	for size := 0; len(cmd.Items) < n && size < commandBytes; {
		item, err := f.started(b, items, b.Started+len(cmd.Items))
		if err != nil {
			return f.unreadable(b, err)
		}
		cmd.Items, size = append(cmd.Items, item), size+len(item.Secrets)
		for _, list := range [][]string{item.Args, item.Env, item.SecretEnvNames} {
			for _, text := range list {
				size += len(text) + 2
			}
		}
	}
	return cmd
}

// started returns an item as the log has it, with its input and secret variables encrypted for its task.
func (f *feeder) started(b *state.Batch, items *Items, index int) (state.StartedItem, error) {
	item, err := items.Get(index)
	started := state.StartedItem{Args: item.Args, Env: item.Env, StdinSize: int64(len(item.Stdin))}
	if err != nil || item.Stdin == nil && len(item.SecretEnv) == 0 {
		return started, err
	}
	if item.Stdin == nil {
		started.StdinSize = b.Template.Spec.StdinSize
	}
	for _, variable := range item.SecretEnv {
		name, _, _ := strings.Cut(variable, "=")
		started.SecretEnvNames = append(started.SecretEnvNames, name)
	}
	plain, err := proto.Marshal(wire.FromSecrets(&task.Secrets{Env: item.SecretEnv, Stdin: item.Stdin}))
	if err != nil {
		return started, fmt.Errorf("encode the secrets of item %d: %w", index, err)
	}
	started.Secrets, err = f.box.Seal(plain, []byte(b.ItemID(index)))
	return started, err
}

// unreadable returns the command that ends a batch whose pieces this node can't decrypt.
func (s *Service) unreadable(b *state.Batch, err error) state.Command {
	s.logger.Error("can't decrypt a batch: check that all control nodes have the same seal key", "batch", b.ID(), "owner", b.Template.Owner, "err", err)
	return state.StopBatch{Batch: b.ID(), Outcome: task.Cancelled,
		Reason: "the batch could not be decrypted: the control nodes need the seal key with which it was submitted"}
}
