package batch

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/control/limit/room"
	"ecs/control/state"
	"ecs/internal/pki/seal"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// commandBytes is the size beyond which a command gets no further piece or item. With one more of
// the largest size, it still fits into a log entry.
const commandBytes = 64 << 10

// Log is the replicated log; see peer.Client.
type Log interface {
	Snapshot() *state.Snapshot
	Change(ctx context.Context, cmd state.Command, what string) error
	Propose(ctx context.Context, cmd state.Command, what string) (state.Outcome, error)
}

// Possible reports whether any node could run a task, and otherwise why not; see place.Possible.
type Possible func(sn *state.Snapshot, t *task.Task) (ok bool, because string)

// Service has the work of a control node for batches. The leader runs Feed, Move and Expire; the other
// methods work on every node, and may be called concurrently.
type Service struct {
	log       Log
	possible  Possible
	box       *seal.Box
	logger    *slog.Logger
	uploads   *shares.Pool
	turns     atomic.Pointer[turns]          // nil unless Feed runs
	skipped   *lru.Cache[pieceKey, []uint32] // see OriginalIndex
	sentFiles *lru.Cache[fileKey, bool]      // see SendsFile
	keeping   Keeping
}

// New returns a Service.
func New(log Log, possible Possible, box *seal.Box, logger *slog.Logger, keeping Keeping) *Service {
	skipped, _ := lru.New[pieceKey, []uint32](cachedPieces) // fails only for a size below 1
	sentFiles, _ := lru.New[fileKey, bool](cachedFiles)
	return &Service{log: log, possible: possible, box: box, logger: logger, keeping: keeping,
		uploads: shares.NewPool(allUploads), skipped: skipped, sentFiles: sentFiles}
}

// ID makes the ID of a batch from that of a new task. It keeps the time at the beginning, by which
// batches are ordered, and the end, in which IDs of the same millisecond differ.
func ID(of task.ID) task.ID {
	const timeLength = 10
	id := fmt.Sprintf("%0*s", state.BatchIDLength, of)
	return task.ID(id[:timeLength] + id[len(id)-(state.BatchIDLength-timeLength):])
}

// Submit commits the batch b with the content of the draft, and returns it. If an earlier request had
// the same idempotency key and body, it returns that batch instead. b needs Template, Parallel, Quota
// and perhaps RetryOf. Errors that a caller can act on are *task.Error.
func (s *Service) Submit(ctx context.Context, b state.Batch, d *Draft) (*state.Batch, error) {
	return s.submit(ctx, b, d, "")
}

// submit is Submit with state.StoreBatch.After.
func (s *Service) submit(ctx context.Context, b state.Batch, d *Draft, after task.ID) (*state.Batch, error) {
	t := b.Template
	if s.log.Snapshot().LogVersion() < state.LogVersionBatches {
		return nil, state.ErrLogVersionPending("a batch")
	}
	b.Items, b.PieceCount, b.PieceBytes = d.items, len(d.pieces), d.bytes
	if err := b.RefuseTooNew(s.log.Snapshot().LogVersion()); err != nil {
		return nil, err
	}
	if b.ItemFilesOf != "" && s.log.Snapshot().LogVersion() < state.LogVersionWholeBatches {
		return nil, state.ErrLogVersionPending("a batch with files for each item")
	}
	if d.hasSecrets && s.log.Snapshot().LogVersion() < state.LogVersionItemSecrets {
		return nil, state.ErrLogVersionPending("a batch with secrets for each item")
	}
	if ok, because := s.possible(s.log.Snapshot(), t); !ok {
		return nil, &task.Error{Code: task.CodeUnschedulable, Message: because}
	}
	if sn := s.log.Snapshot(); sn.LogVersion() >= state.LogVersionWholeBatches {
		b.OriginalItems = originalItems(sn, &b)
	}
	if err := room.RefuseBatch(s.log.Snapshot(), &b, s.Limits()); err != nil {
		return nil, err
	}
	// The template may be large, so it shares a command only with the pieces of a small batch.
	cmd, size := state.StoreBatch{ID: t.ID, Begin: &b, After: after}, int(state.Size(t))
	for next := 0; ; {
		for ; next < len(d.pieces) && size < commandBytes; next++ {
			p := d.pieces[next]
			sealed, err := s.box.Seal(p.plain, boundTo(t.ID, next))
			if err != nil {
				return nil, fmt.Errorf("seal batch %s: %w", t.ID, err)
			}
			cmd.Pieces, size = append(cmd.Pieces, state.Piece{First: p.first, Sealed: sealed}), size+len(sealed)
		}
		if err := s.log.Change(ctx, cmd, "store batch "+string(t.ID)); err != nil {
			return nil, err
		}
		sn := s.log.Snapshot()
		stored := sn.BatchOrInput(t.ID)
		if stored == nil {
			stored = sn.BatchByKey(t.Owner, t.Key)
		}
		switch {
		case stored != nil && !stored.Uploading():
			return stored, nil
		case stored == nil && b.Timing != nil:
			return nil, &task.Error{Code: task.CodeStale, Message: "another request has replaced or removed the schedule at the same moment"}
		case stored == nil || stored.ID() != t.ID:
			return nil, state.ErrBatchReplaced
		}
		cmd, size = state.StoreBatch{ID: t.ID, First: next}, 0
	}
}

// Cancel cancels the unfinished items of a batch. reason is for people.
func (s *Service) Cancel(ctx context.Context, id task.ID, reason string) error {
	return s.log.Change(ctx, state.StopBatch{Batch: id, Outcome: task.Cancelled, Reason: reason}, "cancel batch "+string(id))
}

// PinImage proposes the image for all items of a batch, and returns the one that was proposed first.
func (s *Service) PinImage(ctx context.Context, id task.ID, proposed task.ImagePin) (task.ImagePin, error) {
	b := s.log.Snapshot().Batch(id)
	if b != nil && b.Image.IsZero() {
		err := s.log.Change(ctx, state.PinImage{Batch: id, Pin: proposed}, "pin the image of batch "+string(id))
		if err != nil {
			return task.ImagePin{}, err
		}
		b = s.log.Snapshot().Batch(id)
	}
	if b == nil {
		return task.ImagePin{}, fmt.Errorf("batch %s has been deleted", id)
	}
	return b.Image, nil
}

// Update changes the pace of a batch, or pauses or resumes it.
func (s *Service) Update(ctx context.Context, cmd state.UpdateBatch) error {
	return s.log.Change(ctx, cmd, "update batch "+string(cmd.Batch))
}
