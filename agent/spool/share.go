package spool

import (
	"container/heap"
	"container/list"
	"time"
)

// readWithin is how long after its task's end a waiting caller may need to fetch the output.
const readWithin = 30 * time.Second

// usage records how much of the spool's files each owner uses. Each change takes a time that is
// logarithmic in the number of owners. It is guarded by Spool.mu.
type usage struct {
	bytes  int64 // including those of live records
	live   int64 // the bytes that cannot be evicted
	count  int   // of finished records
	owners map[string]*share
	// These contain the owners that have a finished record, which could be evicted.
	byBytes, byCount ranking
}

// share is what one owner uses. Output whose owner is not known has the owner "".
type share struct {
	bytes int64 // including those of live records
	live  int64 // the bytes that cannot be evicted
	// These have its finished records, each in the order in which it loses them. See Entry.KeepAsAwaited.
	awaited, others list.List
}

func (o *share) count() int { return o.awaited.Len() + o.others.Len() }

func (o *share) listOf(r *record) *list.List {
	if r.awaited && !r.goesFirst() {
		return &o.awaited
	}
	return &o.others
}

// front returns the first record of a list, or nil.
func front(l *list.List) *record {
	if l.Len() == 0 {
		return nil
	}
	return l.Front().Value.(*record)
}

// oldest returns the older of the first records of both lists.
func (o *share) oldest() *record {
	awaited, other := front(&o.awaited), front(&o.others)
	if other == nil || awaited != nil && awaited.at.Before(other.at) {
		return awaited
	}
	return other
}

// nextVictim returns the record that the owner loses next.
func (o *share) nextVictim() *record {
	switch awaited, other := front(&o.awaited), front(&o.others); {
	case other != nil && other.goesFirst():
		return other
	case awaited != nil && time.Since(awaited.at) >= readWithin:
		return awaited
	}
	return o.oldest()
}

// goesFirst reports whether a record is not the only copy of a task's result.
func (r *record) goesFirst() bool { return r.evictsEarly || r.copied }

func newUsage() usage {
	return usage{
		owners:  map[string]*share{},
		byBytes: ranking{index: map[*share]int{}, use: func(o *share) int64 { return o.bytes }},
		byCount: ranking{index: map[*share]int{}, use: func(o *share) int64 { return int64(o.count()) }},
	}
}

// charge adds n bytes, which may be negative, to a record and its owner.
func (f *usage) charge(r *record, n int64) {
	r.disk += n
	f.change(r.owner, func(o *share) {
		o.bytes += n
		if r.place == nil || r.inMemory {
			o.live += n
		}
	})
}

// hold counts a record as finished at r.at.
func (f *usage) hold(r *record) {
	f.change(r.owner, func(o *share) {
		o.live -= r.disk
		r.place = insertByAge(o.listOf(r), r)
	})
}

// take stops counting a record and its bytes.
func (f *usage) take(r *record) {
	f.change(r.owner, func(o *share) {
		o.bytes -= r.disk
		if r.place != nil {
			o.listOf(r).Remove(r.place)
			r.place = nil
		} else {
			o.live -= r.disk
		}
	})
}

// putBack undoes take for a record that was the next victim of its owner.
func (f *usage) putBack(r *record) {
	f.change(r.owner, func(o *share) {
		o.bytes += r.disk
		r.place = o.listOf(r).PushFront(r)
	})
}

// change edits the share of an owner, and keeps the totals and the rankings right.
func (f *usage) change(owner string, edit func(*share)) {
	o := f.owners[owner]
	if o == nil {
		o = new(share)
		f.owners[owner] = o
	}
	bytes, live, count := o.bytes, o.live, o.count()
	edit(o)
	f.bytes += o.bytes - bytes
	f.live += o.live - live
	f.count += o.count() - count
	f.byBytes.update(o)
	f.byCount.update(o)
	if o.bytes == 0 && o.count() == 0 {
		delete(f.owners, owner)
	}
}

// ranking is a heap of owners. The first one uses the most. Of owners that use the same, the one
// with the oldest record comes first.
type ranking struct {
	use    func(*share) int64
	owners []*share
	index  map[*share]int // in owners
}

// update moves an owner whose share has changed to its place.
func (k *ranking) update(o *share) {
	i, ranked := k.index[o]
	switch evictable := o.count() > 0; {
	case ranked && evictable:
		heap.Fix(k, i)
	case ranked:
		heap.Remove(k, i)
	case evictable:
		heap.Push(k, o)
	}
}

func (k *ranking) Len() int { return len(k.owners) }

func (k *ranking) Less(i, j int) bool {
	a, b := k.owners[i], k.owners[j]
	if k.use(a) != k.use(b) {
		return k.use(a) > k.use(b)
	}
	return a.oldest().at.Before(b.oldest().at)
}

func (k *ranking) Swap(i, j int) {
	k.owners[i], k.owners[j] = k.owners[j], k.owners[i]
	k.index[k.owners[i]], k.index[k.owners[j]] = i, j
}

func (k *ranking) Push(o any) {
	k.index[o.(*share)] = len(k.owners)
	k.owners = append(k.owners, o.(*share))
}

func (k *ranking) Pop() any {
	o := k.owners[len(k.owners)-1]
	k.owners = k.owners[:len(k.owners)-1]
	delete(k.index, o)
	return o
}

// evictedAfter reports whether an owner loses this finished record later than the other one.
func (r *record) evictedAfter(other *record) bool {
	if r.evictsEarly != other.evictsEarly {
		return other.evictsEarly
	}
	return r.at.After(other.at)
}

// insertByAge inserts a finished record after those that are evicted before it.
func insertByAge(l *list.List, r *record) *list.Element {
	for e := l.Back(); e != nil; e = e.Prev() {
		if !e.Value.(*record).evictedAfter(r) {
			return l.InsertAfter(r, e)
		}
	}
	return l.PushFront(r)
}
