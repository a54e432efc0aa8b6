package check

import "slices"

// Batches is what was seen of the detached batches of a run. Such a run has no other tasks.
type Batches struct {
	All []Batch
	// Records is how many records of items the cluster had when the results were read.
	Records int
}

// Batch is a batch whose results were first read at the end of the run, without any agent.
type Batch struct {
	ID      string
	Items   []Task // what each item must leave: Exit, Stdout and File
	Results []Result
	Err     string // why it has not finished, or why its results could not be listed
}

// Result is the result of one item.
type Result struct {
	Index     int
	Forgotten bool
	Reason    string
	Record    // without attempts
	Reads     []Fetch
}

// batches checks S21: with an object store, every result of a batch is there and right.
func (r *report) batches(h *History) {
	if h.Batches == nil {
		return
	}
	last := make(map[string]Life)
	for _, l := range h.Lives {
		if l.Attempt >= last[l.Task].Attempt {
			last[l.Task] = l
		}
	}
	for _, b := range h.Batches.All {
		if b.Err != "" || len(b.Results) != len(b.Items) {
			r.add("S21", "batch %s has %d results for %d items: %s", b.ID, len(b.Results), len(b.Items), b.Err)
		}
		seen := make(map[int]bool)
		for _, got := range b.Results {
			if got.Index < 0 || got.Index >= len(b.Items) || seen[got.Index] {
				r.add("S21", "batch %s has a surplus result with the index %d", b.ID, got.Index)
				continue
			}
			seen[got.Index] = true
			r.result(got, b.Items[got.Index], destroyed(h, got, last[got.ID]))
		}
	}
	if items, whole := h.Batches.Count(); 2*h.Batches.Records > items || 10*whole < 9*items {
		r.add("floor", "of %d items, %d still had their records and %d were read whole; want at most half and at least nine tenths", items, h.Batches.Records, whole)
	}
}

// result checks one item. If a fault has destroyed its output, that may be missing, but never wrong.
func (r *report) result(got Result, want Task, destroyed bool) {
	switch {
	case got.Forgotten:
		r.add("S21", "the result of item %s is gone", got.ID)
		return
	case got.Outcome != exited || got.Exit != want.Exit:
		r.add("S21", "item %s ended as %s with %d, want the exit code %d", got.ID, got.Outcome, got.Exit, want.Exit)
		return
	case got.Stdout != Digest(want.Stdout) && !(got.Truncated && destroyed):
		r.add("S21", "item %s has output %s, its program wrote %s", got.ID, got.Stdout, Digest(want.Stdout))
	}
	for _, f := range got.Reads {
		r.content(want, "S21", got.Record, f)
		if f.Err != "" && !destroyed {
			r.add("S21", "%s of item %s through %s cannot be read: %s", f.Stream, f.Task, f.Node, f.Err)
		}
	}
}

// destroyed reports whether a result says that the store lacks a part of it, and a fault of the agent on
// which its program last ran explains that.
func destroyed(h *History, got Result, l Life) bool {
	lostFiles := got.Files == "" && slices.ContainsFunc(got.Reads, func(f Fetch) bool { return f.Stream == Files })
	return slices.ContainsFunc(h.Faults, func(f Fault) bool {
		if f.Target != l.Node {
			return false
		}
		meanwhile := f.Begin <= l.Last+lease && f.End+retryPause >= l.First
		hit := f.Spoils == got.ID || f.LosesOutput && meanwhile
		return lostFiles && meanwhile || got.Truncated && hit || got.Stored == NotStored && (hit || f.Wipes && f.End >= l.First)
	})
}

// Count returns the number of items, and of those whose results were read without an error. b may be nil.
func (b *Batches) Count() (items, whole int) {
	if b == nil {
		return 0, 0
	}
	for _, batch := range b.All {
		items += len(batch.Items)
		for _, got := range batch.Results {
			if len(got.Reads) > 0 && !slices.ContainsFunc(got.Reads, func(f Fetch) bool { return f.Err != "" }) {
				whole++
			}
		}
	}
	return items, whole
}
