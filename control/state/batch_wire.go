package state

import (
	"errors"
	"fmt"
	"slices"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// batchToWire sets the kind of m if c is a command for batches.
func batchToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case StoreBatch:
		store := &ecsv1.StoreBatch{Id: string(c.ID), Begin: fromBatch(c.Begin), First: uint32(c.First), After: string(c.After)}
		for _, p := range c.Pieces {
			store.Pieces = append(store.Pieces, fromPiece(p))
		}
		m.Kind = &ecsv1.Command_StoreBatch{StoreBatch: store}
	case NoteItemFiles:
		m.Kind = &ecsv1.Command_NoteItemFiles{NoteItemFiles: &ecsv1.NoteItemFiles{Batch: string(c.Batch), Bundle: fromBundle(c.Bundle)}}
	case StartItems:
		start := &ecsv1.StartItems{Batch: string(c.Batch), First: uint32(c.First)}
		for _, item := range c.Items {
			start.Items = append(start.Items, &ecsv1.StartedItem{Args: item.Args, Env: item.Env, Secrets: item.Secrets, StdinSize: item.StdinSize,
				SecretEnvNames: item.SecretEnvNames})
		}
		m.Kind = &ecsv1.Command_StartItems{StartItems: start}
	case StopBatch:
		m.Kind = &ecsv1.Command_StopBatch{StopBatch: &ecsv1.StopBatch{Batch: string(c.Batch), Outcome: string(c.Outcome), Reason: c.Reason,
			Waiting: c.Waiting}}
	case UpdateBatch:
		m.Kind = &ecsv1.Command_UpdateBatch{UpdateBatch: &ecsv1.UpdateBatch{Batch: string(c.Batch),
			Parallel: uint32(c.Parallel), Rate: c.Rate, Paused: c.Paused}}
	case ReleaseItems:
		m.Kind = &ecsv1.Command_ReleaseItems{ReleaseItems: &ecsv1.ReleaseItems{Batch: string(c.Batch), Items: toStrings(c.Items)}}
	case PinImage:
		m.Kind = &ecsv1.Command_PinImage{PinImage: &ecsv1.PinImage{Batch: string(c.Batch), Pin: wire.FromImagePin(c.Pin)}}
	case MoveResults:
		m.Kind = &ecsv1.Command_MoveResults{MoveResults: &ecsv1.MoveResults{Batch: string(c.Batch), Bundle: fromBundle(c.Bundle), Records: uint32(c.Records),
			Staying: toStrings(c.Staying)}}
	case ForgetBatches:
		m.Kind = &ecsv1.Command_ForgetBatches{ForgetBatches: &ecsv1.ForgetBatches{Batches: toStrings(c.Batches)}}
	}
}

// batchFromWire is the inverse of batchToWire. It returns nil for other commands.
func batchFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_StoreBatch:
		c := StoreBatch{ID: task.ID(k.StoreBatch.GetId()), Begin: toBatch(k.StoreBatch.GetBegin()), First: int(k.StoreBatch.GetFirst()),
			After: task.ID(k.StoreBatch.GetAfter())}
		for _, p := range k.StoreBatch.GetPieces() {
			c.Pieces = append(c.Pieces, toPiece(p))
		}
		return c
	case *ecsv1.Command_NoteItemFiles:
		return NoteItemFiles{Batch: task.ID(k.NoteItemFiles.GetBatch()), Bundle: toBundle(k.NoteItemFiles.GetBundle())}
	case *ecsv1.Command_StartItems:
		c := StartItems{Batch: task.ID(k.StartItems.GetBatch()), First: int(k.StartItems.GetFirst())}
		for _, item := range k.StartItems.GetItems() {
			c.Items = append(c.Items, StartedItem{Args: item.GetArgs(), Env: item.GetEnv(), Secrets: item.GetSecrets(), StdinSize: item.GetStdinSize(),
				SecretEnvNames: item.GetSecretEnvNames()})
		}
		return c
	case *ecsv1.Command_StopBatch:
		return StopBatch{Batch: task.ID(k.StopBatch.GetBatch()), Outcome: task.Outcome(k.StopBatch.GetOutcome()), Reason: k.StopBatch.GetReason(),
			Waiting: k.StopBatch.GetWaiting()}
	case *ecsv1.Command_ReleaseItems:
		return ReleaseItems{Batch: task.ID(k.ReleaseItems.GetBatch()), Items: toIDs(k.ReleaseItems.GetItems())}
	case *ecsv1.Command_UpdateBatch:
		u := k.UpdateBatch
		return UpdateBatch{Batch: task.ID(u.GetBatch()), Parallel: int(u.GetParallel()), Rate: u.Rate, Paused: u.Paused}
	case *ecsv1.Command_PinImage:
		return PinImage{Batch: task.ID(k.PinImage.GetBatch()), Pin: wire.ToImagePin(k.PinImage.GetPin())}
	case *ecsv1.Command_MoveResults:
		return MoveResults{Batch: task.ID(k.MoveResults.GetBatch()), Bundle: toBundle(k.MoveResults.GetBundle()), Records: int(k.MoveResults.GetRecords()),
			Staying: toIDs(k.MoveResults.GetStaying())}
	case *ecsv1.Command_ForgetBatches:
		return ForgetBatches{Batches: toIDs(k.ForgetBatches.GetBatches())}
	}
	return nil
}

// fromBatch returns the message of a batch, without its pieces and ends.
func fromBatch(b *Batch) *ecsv1.Batch {
	if b == nil {
		return nil
	}
	return &ecsv1.Batch{Template: wire.FromTask(b.Template), Items: uint32(b.Items), Parallel: uint32(b.Parallel), Quota: int64(b.Quota),
		Rate: b.Rate, HaltFailures: uint32(b.Halt.Failures), HaltPercent: b.Halt.Percent, HaltNow: b.Halt.Now,
		Paused: b.Paused, ImagePin: wire.FromImagePin(b.Image), TimeZone: b.TimeZone,
		Halted: b.Halted, CancelledAfterHalt: b.CancelledAfterHalt, OriginalItems: uint32(b.OriginalItems),
		ItemFilesOf: string(b.ItemFilesOf), Name: b.Name, Superseded: b.Superseded, Columns: b.Columns, Timing: fromTiming(b.Timing), InputOf: string(b.InputOf),
		SharedFilesOf: string(b.SharedFilesOf), CatchUpAt: wire.FromTime(b.CatchUpAt), MissedAt: wire.FromTime(b.MissedAt),
		PatternArgs: b.Pattern.Args, PatternEnv: b.Pattern.Env, Unscheduled: b.Unscheduled,
		RetryOf: string(b.RetryOf), PieceCount: uint32(b.PieceCount), PieceBytes: b.PieceBytes, StoredAt: wire.FromTime(b.StoredAt),
		Started: uint32(b.Started), StopAs: string(b.StopAs), StopReason: b.StopReason, FinishedAt: wire.FromTime(b.FinishedAt)}
}

func toBatch(m *ecsv1.Batch) *Batch {
	if m == nil {
		return nil
	}
	return &Batch{Template: wire.ToTask(m.GetTemplate()), Items: int(m.GetItems()), Parallel: int(m.GetParallel()), Quota: int(m.GetQuota()),
		Rate: m.GetRate(), Halt: Halt{Failures: int(m.GetHaltFailures()), Percent: m.GetHaltPercent(), Now: m.GetHaltNow()},
		Paused: m.GetPaused(), Image: wire.ToImagePin(m.GetImagePin()), TimeZone: m.GetTimeZone(),
		Halted: m.GetHalted(), CancelledAfterHalt: m.GetCancelledAfterHalt(), OriginalItems: int(m.GetOriginalItems()),
		ItemFilesOf: task.ID(m.GetItemFilesOf()), Name: m.GetName(), Superseded: m.GetSuperseded(), Columns: m.GetColumns(),
		Timing: toTiming(m.GetTiming()), InputOf: task.ID(m.GetInputOf()), SharedFilesOf: task.ID(m.GetSharedFilesOf()),
		CatchUpAt: wire.ToTime(m.GetCatchUpAt()), MissedAt: wire.ToTime(m.GetMissedAt()),
		Pattern: ItemPattern{Args: m.GetPatternArgs(), Env: m.GetPatternEnv()}, Unscheduled: m.GetUnscheduled(),
		RetryOf: task.ID(m.GetRetryOf()), PieceCount: int(m.GetPieceCount()), PieceBytes: m.GetPieceBytes(), StoredAt: wire.ToTime(m.GetStoredAt()),
		Started: int(m.GetStarted()), StopAs: task.Outcome(m.GetStopAs()), StopReason: m.GetStopReason(), FinishedAt: wire.ToTime(m.GetFinishedAt())}
}

func fromPiece(p Piece) *ecsv1.BatchPiece {
	return &ecsv1.BatchPiece{First: uint32(p.First), Sealed: p.Sealed}
}

func toPiece(m *ecsv1.BatchPiece) Piece {
	return Piece{First: int(m.GetFirst()), Sealed: m.GetSealed()}
}

func fromBundle(b task.Bundle) *ecsv1.Bundle {
	return &ecsv1.Bundle{Name: b.Name, Bytes: b.Bytes, First: uint32(b.First), Count: uint32(b.Count)}
}

func toBundle(m *ecsv1.Bundle) task.Bundle {
	return task.Bundle{Name: m.GetName(), Bytes: m.GetBytes(), First: int(m.GetFirst()), Count: int(m.GetCount())}
}

// validate checks what the rest of this package relies on.
func (b *Batch) validate() error {
	switch {
	case b.Template == nil || len(b.ID()) != BatchIDLength:
		return errors.New("a batch has no valid id")
	case b.Items < 0 || b.Items > maxItems || b.Started > b.Items || b.Parallel < 1 || (b.PieceCount < 1) != (b.Items == 0) || b.PieceBytes < 0 ||
		b.Timing != nil && b.Started > 0:
		return fmt.Errorf("batch %s has impossible numbers", b.ID())
	}
	return nil
}

// endsPerRecord keeps the records of a snapshot far below the size that its reader accepts.
const endsPerRecord = 1 << 16

// countBatchRecords returns how many records writeBatch writes for all batches and inputs.
func (sn *Snapshot) countBatchRecords() (n uint64) {
	for b := range sn.BatchesAndInputs() {
		n += uint64(1 + len(b.Pieces) + len(b.ItemFiles) + len(b.Moved) + (len(b.Ends)+endsPerRecord-1)/endsPerRecord)
	}
	return n
}

// writeBatch writes the records of a batch into a snapshot.
func (w *recordWriter) writeBatch(b *Batch) {
	w.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Batch{Batch: fromBatch(b)}})
	for _, p := range b.Pieces {
		w.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_BatchPiece{BatchPiece: fromPiece(p)}})
	}
	for _, bundle := range b.ItemFiles {
		w.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_ItemFiles{ItemFiles: fromBundle(bundle)}})
	}
	for ends := range slices.Chunk(b.Ends, endsPerRecord) {
		m := &ecsv1.BatchEnds{Ends: make([]uint64, len(ends))}
		for i, e := range ends {
			m.Ends[i] = uint64(e)
		}
		w.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_BatchEnds{BatchEnds: m}})
	}
	for _, m := range b.Moved {
		w.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_MovedResults{MovedResults: fromMovedResults(m)}})
	}
}

// reader returns a function that takes the records that writeBatch has written, one at a time.
func (x *batchChange) reader() func(*ecsv1.SnapshotRecord) error {
	var b *Batch
	return func(m *ecsv1.SnapshotRecord) error {
		switch {
		case m.GetBatch() != nil:
			b = toBatch(m.GetBatch())
			if err := b.validate(); err != nil {
				return err
			}
			if x.get(b.ID()) != nil {
				return fmt.Errorf("batch %s appears twice", b.ID())
			}
			x.put(b)
		case b != nil && m.GetBatchPiece() != nil && !b.Stored():
			b.Pieces = append(b.Pieces, toPiece(m.GetBatchPiece()))
		case b != nil && b.continuesWith(toBundle(m.GetItemFiles())):
			b.ItemFiles = append(b.ItemFiles, toBundle(m.GetItemFiles()))
		case b != nil && m.GetMovedResults() != nil:
			return b.readMoved(m.GetMovedResults())
		case b != nil && m.GetBatchEnds() != nil:
			for _, e := range m.GetBatchEnds().GetEnds() {
				if b.Finished() || End(e).Index() >= b.Items || int(uint8(e>>32)) >= len(allOutcomes) {
					return fmt.Errorf("batch %s has an impossible end", b.ID())
				}
				b.addEnd(End(e))
			}
		default:
			return fmt.Errorf("unexpected record %T", m.GetKind())
		}
		return nil
	}
}
