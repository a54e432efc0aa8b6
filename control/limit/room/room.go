// Package room keeps the promise that a result stays for its retention, and still bounds the memory of control nodes.
//
// Promised results are never deleted early. When they fill their pool, new work of the owners who hold most is refused;
// see state.WithinShare. An owner within an equal share is always admitted, even if another one has filled the pool before.
// So n owners who fill their shares one after the other can hold 1 + 1/2 + ... + 1/n times the limit.
//
// Spare results go early, and so never cause a refusal. These are the results that a waiting caller has got, and the older
// runs of schedules. A retention that somebody has chosen makes every result a promised one.
//
// Each control node decides on its own copy of the state, so requests that arrive together can exceed a limit a little.
package room

import (
	"math"

	"ecs/control/state"
)

// batchMemory is the limit on the sum of state.MemoryOf. It is enough for 32,768 small batches.
const batchMemory = 512 << 20

// leastForBursts is the least limit on records that come and go within seconds. With a smaller max_finished, a busy
// service would be refused because of results that it has just got.
const leastForBursts = 10_000

// amount is a number of records and their state.Size. For batches, it has only the bytes.
type amount struct{ count, bytes int64 }

// limitFor returns the limit that a number of records stands for.
func limitFor(records int) amount { return amount{int64(records), state.RecordBytes(records)} }

// limitOfOlderNodes is limitFor as the releases before state.LogVersionPromises have it. It holds until an upgrade is
// finalized, so that a new leader deletes nothing that the old one has kept.
func limitOfOlderNodes(records int) amount {
	each := state.RecordBytes(1)
	return amount{int64(records), min(int64(records), math.MaxInt64/each/2) * each}
}

func amountOf(r state.Records) amount { return amount{int64(r.Count + r.Coming), r.Bytes} }

func (a amount) plus(b amount) amount { return amount{a.count + b.count, a.bytes + b.bytes} }

func (a amount) minus(b amount) amount { return amount{a.count - b.count, a.bytes - b.bytes} }

func (a amount) within(limit amount) bool { return a.count <= limit.count && a.bytes <= limit.bytes }

// dimensions are the two ways to measure an amount.
var dimensions = []func(amount) int64{
	func(a amount) int64 { return a.count },
	func(a amount) int64 { return a.bytes },
}

// pool is what each owner holds of one limit.
type pool struct {
	limit amount
	held  map[string]amount
}

// recordPool returns the pool of a kind of records. most is the setting max_finished.
func recordPool(sn *state.Snapshot, kind state.RecordKind, most int) pool {
	p := pool{limit: recordLimit(kind, most), held: make(map[string]amount)}
	if sn.LogVersion() < state.LogVersionPromises {
		p.limit = limitOfOlderNodes(most)
	}
	for r := range sn.Records() {
		if r.Kind == kind {
			p.held[r.Owner] = amountOf(r)
		}
	}
	return p
}

func recordLimit(kind state.RecordKind, most int) amount {
	if kind == state.Awaited {
		return limitFor(max(most, leastForBursts))
	}
	return limitFor(most)
}

func (p pool) add(owner string, more amount) { p.held[owner] = p.held[owner].plus(more) }

func (p pool) total() (sum amount) {
	for _, a := range p.held {
		sum = sum.plus(a)
	}
	return sum
}

// allows reports whether an owner may add an amount.
func (p pool) allows(owner string, more amount) bool {
	wanted := p.held[owner].plus(more)
	for _, measure := range dimensions {
		held := make(map[string]int64, len(p.held))
		for other, a := range p.held {
			held[other] = measure(a)
		}
		if !state.WithinShare(measure(p.limit), held, owner, measure(wanted)) {
			return false
		}
	}
	return true
}

// spareLimit returns how much spare results may take besides the promised ones. They get at least a tenth of the limit,
// so that an owner who fills a pool does not wipe out those of the others.
func (p pool) spareLimit() amount {
	rest := p.limit.minus(p.total())
	return amount{max(rest.count, p.limit.count/10), max(rest.bytes, p.limit.bytes/10)}
}

// Unpromised returns how many records a control node holds although it could do without them. A larger max_finished is
// meant for promised results, and should cost no memory before those come.
func Unpromised(most int) int { return max(min(most, state.UsualRecords), most/10) }
