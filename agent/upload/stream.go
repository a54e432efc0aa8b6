package upload

import (
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/json"
	"errors"
	"hash"
	"io"
	"sync/atomic"
	"time"

	"ecs/agent/spool"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// streamPatience is how long the end of an attempt waits for a store that accepts nothing, if the
	// spool does not keep the rest of the stream. A running program waits equally long.
	streamPatience = time.Minute
	// retryPause separates the tries for one object while the program runs. It leaves the memory for
	// uploads to tasks that have ended.
	retryPause = 2 * time.Second
)

// stream uploads standard output or standard error, one object at a time. The spool has the bytes until
// the store has them, so a stream needs memory only while it sends an object.
type stream struct {
	of    *Attempt
	kind  string
	drain *spool.Drain
	ended chan struct{} // closed when the program's output is complete
	kept  atomic.Int64  // how much of it the spool keeps; valid after the end

	// These belong to run until it returns.
	stored progress
	err    error // why the upload has ended early
}

// progress is how much of a stream the store has. A restarted agent continues from it.
type progress struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	Hash  []byte `json:"hash"` // the state of SHA-256 after these bytes; nil at first
}

func newStream(of *Attempt, kind string, drain *spool.Drain) *stream {
	s := &stream{of: of, kind: kind, drain: drain, ended: make(chan struct{})}
	if mark := drain.Mark(); mark != nil {
		s.stored = parseProgress(mark)
		drain.Advance(s.stored.Bytes, mark)
	}
	return s
}

// parseProgress returns the progress in a mark, or none if the mark is unusable.
func parseProgress(mark []byte) (p progress) {
	if json.Unmarshal(mark, &p) != nil || !objectstore.ValidName(p.Name) || p.Bytes <= 0 || p.Hash == nil || p.sum() == nil {
		return progress{}
	}
	return p
}

// sum returns a hash that has seen the stored bytes, or nil if its state is invalid.
func (p progress) sum() hash.Hash {
	sum := sha256.New()
	if p.Hash != nil && sum.(encoding.BinaryUnmarshaler).UnmarshalBinary(p.Hash) != nil {
		return nil
	}
	return sum
}

// end tells the stream that the program's output is complete, and how much of it the spool keeps.
func (s *stream) end(kept int64) {
	s.kept.Store(kept)
	close(s.ended)
}

func (s *stream) run(ctx context.Context) {
	defer s.drain.Close()
	for s.stored.Bytes%objectstore.PartBytes == 0 { // a shorter object is the last one
		end, err := s.drain.Await(ctx, s.stored.Bytes+objectstore.PartBytes)
		if err == nil && (end <= s.stored.Bytes || end <= task.HeadBytes && !s.of.short.Load()) {
			return // nothing is left, or the task's record holds all of it
		}
		if err == nil {
			err = s.send(ctx, end)
		}
		if err != nil {
			s.err = err
			return
		}
	}
}

// send stores the object that ends at an offset. While the program runs it does not give up, unless
// the spool has dropped the bytes.
func (s *stream) send(ctx context.Context, end int64) error {
	if s.stored.Name == "" {
		s.stored.Name = objectstore.NewName(s.kind)
	}
	sum := &hashOnce{sum: s.stored.sum()}
	for {
		patient := wait.IsClosed(s.ended) && s.exceedsSpool(ctx)
		err := s.sendOnce(ctx, end, patient, sum)
		switch {
		case !errors.Is(err, objectstore.ErrStalled):
			return err
		case !wait.IsClosed(s.ended), s.of.persist(!s.exceedsSpool(ctx)):
		case patient, !s.exceedsSpool(ctx):
			return err
		}
		_ = wait.Either(ctx, retryPause, s.ended, nil) // the next try notices the end of ctx
	}
}

// exceedsSpool reports whether an ended stream has bytes to upload that the spool does not keep.
func (s *stream) exceedsSpool(ctx context.Context) bool {
	kept := s.kept.Load()
	end, _ := s.drain.Await(ctx, kept+1) // it does not wait after the end
	return end > kept
}

func (s *stream) sendOnce(ctx context.Context, end int64, patient bool, sum *hashOnce) error {
	to := s.of.uploader.Writer(ctx, s.of.owner, s.of.folder, s.stored.Name, s.stored.Bytes)
	sum.rewind()
	defer to.Discard()
	if patient {
		to.Patience = streamPatience
	}
	if err := s.drain.Copy(io.MultiWriter(to, sum), s.stored.Bytes, end); err != nil {
		return err
	}
	if err := to.Close(); err != nil {
		return err
	}
	state, err := sum.sum.(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		return err
	}
	next := progress{Name: s.stored.Name, Bytes: end, Hash: state}
	mark, err := json.Marshal(next)
	if err != nil {
		return err
	}
	s.stored = next
	s.drain.Advance(end, mark)
	return nil
}

// describe changes the spool's description of the stream to that of the store, unless the spool has
// more. Call it after run has returned.
func (s *stream) describe(st *task.Stream) {
	if s.stored.Bytes > 0 && s.stored.Bytes >= st.Kept {
		st.Stored, st.Kept, st.SHA256 = s.stored.Name, s.stored.Bytes, [sha256.Size]byte(s.stored.sum().Sum(nil))
		st.Bytes = max(st.Bytes, st.Kept) // the spool counts from 0 again if its files were lost in a restart
		st.Truncated = st.Kept < st.Bytes
		st.Tail = st.Tail[max(0, int64(len(st.Tail))-(st.Bytes-st.Kept)):]
	}
	if s.err != nil {
		s.of.failed(s.kind, s.err)
	}
}
