package dashboard

import (
	"context"
	"fmt"
	"io"

	"ecs/proto/api"
)

// maxReadBytes is about the most that a page reads of one stream, which can be far longer in a
// cluster with an object store.
const maxReadBytes = 64 << 20

// streamReader reads one stream of a task.
type streamReader struct {
	caller Caller
	target string
	stored *api.Stream // nil while the task has not finished
}

// newStreamReader returns the reader for a stream of the page's task, or of one of its earlier attempts.
func newStreamReader(t *request, name string, stored *api.Stream) streamReader {
	s := streamReader{caller: t.v, target: t.subject("tasks") + "/output?stream=" + name, stored: stored}
	if stored != nil {
		s.target += attemptParameter(stored.Attempt)
	}
	return s
}

// copy writes the bytes in [from, to) to w. For a running task it ignores the upper bound.
func (s streamReader) copy(ctx context.Context, w io.Writer, from, to int64) error {
	if s.stored == nil {
		return s.caller.Read(ctx, fmt.Sprintf("%s&offset=%d", s.target, from), 0, 0, w)
	}
	if to = min(to, s.stored.Kept); from >= to {
		return nil
	}
	if head := s.head(); to <= int64(len(head)) {
		_, err := w.Write(head[from:to])
		return err
	}
	return s.caller.Read(ctx, s.target, from, to-from, w)
}

// head returns the beginning of a finished stream, which the control nodes have except for earlier attempts.
func (s streamReader) head() []byte {
	if s.stored == nil || s.stored.Attempt > 0 {
		return nil
	}
	b, _ := s.stored.Content() // can't fail, because the API has just encoded the content
	return b
}

// tail returns the end of a stream that was longer than what is kept, and its offset.
func (s streamReader) tail() ([]byte, int64) {
	if s.stored == nil {
		return nil, 0
	}
	b, _ := s.stored.TailContent() // can't fail, because the API has just encoded the tail
	return b, s.stored.TailOffset
}

// copyUpTo is like copy, but always respects the upper bound. It reports whether the stream has more bytes.
func (s streamReader) copyUpTo(ctx context.Context, w io.Writer, from, to int64) (more bool, err error) {
	if s.stored != nil {
		return s.stored.Kept > to, s.copy(ctx, w, from, to)
	}
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	cut := &cutWriter{to: w, left: to - from, enough: enough}
	if err := s.copy(ctx, cut, from, to); cut.left >= 0 {
		return false, err
	}
	return true, nil
}

// nearEnd returns an offset that is within about maxReadBytes of the end of a running task's stream, and
// not less than from. The API does not report the length of such a stream, so nearEnd uses a binary
// search. limit is the task's max_output.
func (s streamReader) nearEnd(ctx context.Context, from, limit int64) int64 {
	has := func(offset int64) bool {
		more, _ := s.copyUpTo(ctx, io.Discard, offset, offset) // if an error persists, the caller's read reports it
		return more
	}
	low, high := from+maxReadBytes, limit
	if low >= high || !has(low) {
		return from
	}
	for high-low > maxShownBytes {
		if middle := low + (high-low)/2; has(middle) {
			low = middle
		} else {
			high = middle
		}
	}
	return low - maxShownBytes
}

// cutWriter passes on the first bytes that are written to it, and calls enough if there are more.
type cutWriter struct {
	to     io.Writer
	left   int64 // how many more bytes are passed on; negative once the limit is exceeded
	enough func()
}

func (w *cutWriter) Write(b []byte) (int, error) {
	_, err := w.to.Write(b[:max(0, min(int64(len(b)), w.left))])
	if w.left -= int64(len(b)); w.left < 0 {
		w.enough()
	}
	return len(b), err
}
