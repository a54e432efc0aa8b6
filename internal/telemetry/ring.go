package telemetry

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"sync"
	"time"
)

// DefaultRingBytes is how much of its own log a process keeps in memory.
const DefaultRingBytes = 4 << 20

// Ring forwards JSON log lines to a writer and keeps the most recent ones in memory,
// limited by their size. It is safe for concurrent use.
type Ring struct {
	next  io.Writer
	limit int
	mu    struct {
		sync.Mutex
		kept  [][]byte
		bytes int
	}
}

// NewRing returns a Ring that keeps up to limit bytes of what is written to next, one
// line per write. If limit is zero or less, it is DefaultRingBytes.
func NewRing(next io.Writer, limit int) *Ring {
	if limit <= 0 {
		limit = DefaultRingBytes
	}
	return &Ring{next: next, limit: limit}
}

// Write implements io.Writer. The line is kept even if next fails.
func (r *Ring) Write(p []byte) (int, error) {
	r.keep(bytes.Clone(bytes.TrimSuffix(p, []byte("\n"))))
	return r.next.Write(p)
}

// Flush waits until next has written its buffered lines, if it buffers.
func (r *Ring) Flush() {
	if f, ok := r.next.(flusher); ok {
		f.Flush()
	}
}

func (r *Ring) keep(line []byte) {
	if len(line) > r.limit {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.kept = append(r.mu.kept, line)
	r.mu.bytes += len(line)
	for r.mu.bytes > r.limit {
		r.mu.bytes -= len(r.mu.kept[0])
		r.mu.kept[0] = nil // the slice still refers to the array
		r.mu.kept = r.mu.kept[1:]
	}
}

// Lines returns the kept lines with the correlation id, or all if it is empty, oldest
// first. A line is one JSON object without a newline.
func (r *Ring) Lines(cid string) [][]byte {
	return r.matching(member(cid))
}

// member returns the text that a line with cid contains. Quotes inside JSON strings are
// escaped, so only the member itself can match.
func member(cid string) []byte {
	if cid == "" {
		return nil
	}
	out := bytes.NewBufferString(`"` + CIDKey + `":`)
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false) // as slog does
	_ = enc.Encode(cid)      // can't fail: a string into a buffer
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}

func (r *Ring) matching(pattern []byte) [][]byte {
	r.mu.Lock()
	copied := append([][]byte{}, r.mu.kept...)
	r.mu.Unlock()
	return slices.DeleteFunc(copied, func(line []byte) bool { return !bytes.Contains(line, pattern) })
}

// Search selects lines for Find.
type Search struct {
	CID string
	// Owner selects the lines that name this owner, and those that name a task but no
	// owner; the caller must look up who owns that task. Empty: all lines.
	Owner string
	Lines int // maximum number
	Bytes int // maximum total size
}

// Found is the result of Find.
type Found struct {
	Lines [][]byte  // oldest first, after Redacted
	Cut   bool      // older lines were left out
	Since time.Time // when the oldest line in the ring was written; zero: the ring is empty
}

// Head holds the members of a line that identify its request and task.
type Head struct {
	Time  time.Time `json:"time"`
	CID   string    `json:"cid"`
	Owner string    `json:"owner"`
	Task  string    `json:"task"`
}

// HeadOf reads the head of a line. ok is false if it is not a log line.
func HeadOf(line []byte) (h Head, ok bool) {
	return h, json.Unmarshal(line, &h) == nil
}

// Find returns the newest matching lines, within the limits of s.
func (r *Ring) Find(s Search) Found {
	found := Found{Since: r.since()}
	size := 0
	lines := r.matching(member(s.CID))
	for _, line := range slices.Backward(lines) {
		h, ok := HeadOf(line)
		if !ok || h.CID != s.CID || s.Owner != "" && h.Owner != s.Owner && (h.Owner != "" || h.Task == "") {
			continue
		}
		line = Redacted(line)
		if len(found.Lines) == s.Lines || size+len(line) > s.Bytes {
			found.Cut = true
			break
		}
		size += len(line)
		found.Lines = append(found.Lines, line)
	}
	slices.Reverse(found.Lines)
	return found
}

func (r *Ring) since() time.Time {
	r.mu.Lock()
	var oldest []byte
	if len(r.mu.kept) > 0 {
		oldest = r.mu.kept[0]
	}
	r.mu.Unlock()
	h, _ := HeadOf(oldest) // the zero time if there is none
	return h.Time
}
