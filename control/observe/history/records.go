package history

import (
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Records returns a copy of the sums for a snapshot.
func (h *History) Records() (records []*ecsv1.OwnerHistory) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for owner, l := range h.owners {
		m := &ecsv1.OwnerHistory{Owner: owner}
		for p, s := range l.periods {
			m.Periods = append(m.Periods, &ecsv1.HistoryPeriod{Start: p.start, Length: p.length,
				Succeeded: int64(s.succeeded), Failed: int64(s.failed), Cancelled: int64(s.cancelled),
				Waited: s.waited.pairs(), Ran: s.ran.pairs(),
				ReservedCpu: s.reserved.milliCPU, ReservedMemory: s.reserved.memory,
				UsedCpu: s.used.milliCPU, UsedMemory: s.used.memory})
		}
		for _, f := range l.failures {
			m.Failures = append(m.Failures, &ecsv1.HistoryFailure{Task: string(f.id), At: f.at.UnixNano(), Batch: string(f.batch)})
		}
		records = append(records, m)
	}
	return records
}

// Restored replaces the history by that of a snapshot. Backups and the snapshots of older log versions have no history,
// so their tasks are counted instead.
func (h *History) Restored(sn *state.Snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.owners)
	clear(h.nodes)
	h.forgetOld(h.now())
	for _, m := range sn.History() {
		h.ledgerOf(m.GetOwner()).read(m)
	}
	if len(sn.History()) == 0 {
		for t := range sn.FinishedSince(h.day) {
			h.count(t)
		}
	}
	for t := range sn.FinishedSince(h.hour) {
		h.countAttempts(t)
	}
}

func (l *ledger) read(m *ecsv1.OwnerHistory) {
	for _, p := range m.GetPeriods() {
		l.periods[period{p.GetStart(), p.GetLength()}] = &sums{
			succeeded: int(p.GetSucceeded()), failed: int(p.GetFailed()), cancelled: int(p.GetCancelled()),
			waited: histogramOf(p.GetWaited()), ran: histogramOf(p.GetRan()),
			reserved: load{p.GetReservedCpu(), p.GetReservedMemory()}, used: load{p.GetUsedCpu(), p.GetUsedMemory()}}
	}
	for _, f := range m.GetFailures() {
		l.failures = append(l.failures, failure{task.ID(f.GetTask()), time.Unix(0, f.GetAt()), task.ID(f.GetBatch())})
	}
}

func (h histogram) pairs() []int32 {
	pairs := make([]int32, 0, 2*len(h))
	for _, b := range h {
		pairs = append(pairs, b.number, b.count)
	}
	return pairs
}

func histogramOf(pairs []int32) (h histogram) {
	for pair := range slices.Chunk(pairs[:len(pairs)/2*2], 2) {
		h.addBin(bin{pair[0], pair[1]})
	}
	return h
}
