package check

import (
	"crypto/sha256"
	"fmt"
)

// Digest returns the length and the hash of output.
func Digest(output []byte) string { return fmt.Sprintf("%d-%x", len(output), sha256.Sum256(output)) }

// fetched checks S10: every control node must return exactly what the program wrote. Programs in
// this test write nothing to stderr. Output that a fault has hit may be refused, or may end with an
// error or where its record says, but the bytes before that must be right.
func (r *report) fetched(h *History) {
	records := firstFinals(h)
	for _, f := range h.Fetches {
		t := records[f.Task]
		r.content(h.Tasks[f.Key], "S10", t, f)
		if f.Err != "" && !f.Early && !OutputHit(h, t) && !wiped(h, t) {
			r.add("S10", "%s of task %s through %s failed after %d bytes: %s", f.Stream, f.Task, f.Node, f.Size, f.Err)
		}
	}
}

// content checks that the bytes which have arrived are right, and complete unless there was an error.
func (r *report) content(wrote Task, rule string, t Record, f Fetch) {
	var want []byte
	switch f.Stream {
	case Files:
		want = wrote.File
	case "stdout":
		want = wrote.Stdout
		if t.Truncated {
			want = want[:min(t.Kept, len(want))] // output judges whether it may be
		}
	}
	switch {
	case f.Got != Digest(want[:min(f.Size, len(want))]):
		r.add(rule, "%s of task %s through %s has wrong bytes: it is %s, its program wrote %s", f.Stream, f.Task, f.Node, f.Got, Digest(want))
	case f.Err == "" && f.Size < len(want):
		r.add(rule, "%s of task %s through %s ends without an error after %d of %d bytes", f.Stream, f.Task, f.Node, f.Size, len(want))
	}
}

// FilesHit reports whether a task's record says that its files could not be kept, and a fault of its
// agent or of that agent's engine explains it.
func FilesHit(h *History, t Record) bool { return t.Files == "" && disturbed(h, t, t.agent()) }

// output checks S10 for the record of a task that exited: it has the length of all that the program
// wrote, and the hash of what is kept.
func (r *report) output(h *History, t Record, wrote []byte) {
	kept := wrote
	if t.Truncated && OutputHit(h, t) {
		kept = wrote[:min(t.Kept, len(wrote))]
	}
	if t.Stdout != fmt.Sprintf("%d-%x", len(wrote), sha256.Sum256(kept)) {
		r.add("S10", "task %s has output %s, its program wrote %s", t.ID, t.Stdout, Digest(wrote))
	}
}

// OutputHit reports whether a file of the task's output was damaged, or whether its agent could
// not write while it ran the last attempt.
func OutputHit(h *History, t Record) bool {
	if len(t.Attempts) == 0 {
		return false
	}
	last := t.Attempts[len(t.Attempts)-1]
	for _, f := range h.Faults {
		if f.Target != last.Node {
			continue
		}
		if f.Spoils == t.ID || f.LosesOutput && h.during(f, last.Placed, last.Ended) {
			return true
		}
	}
	return false
}
