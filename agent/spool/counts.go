package spool

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"sync"
)

// progress is what a stream has received, and what its file must begin with.
type progress struct {
	bytes, kept int64
	sha256      [sha256.Size]byte // of the kept bytes
}

// storeProgress stores what was received and kept, for a later process. It must not count bytes
// that the runtime still has but that would be lost here, because the runtime would not send them
// again. The caller holds writing.
func (s *stream) storeProgress() {
	if !s.writing.secured || s.writing.failed {
		return
	}
	s.mu.Lock()
	p := progress{bytes: s.mu.bytes, kept: s.mu.kept, sha256: s.sha256Locked()}
	s.mu.Unlock()
	if p.bytes > 0 {
		s.record.counts.set(s.record, s.suffix, p)
	}
}

// sha256Locked returns the hash of the kept bytes. The caller holds writing and mu.
func (s *stream) sha256Locked() [sha256.Size]byte {
	if s.mu.sha256 != nil {
		return [sha256.Size]byte(s.mu.sha256)
	}
	s.writing.scratch = s.writing.sum.Sum(s.writing.scratch[:0])
	return [sha256.Size]byte(s.writing.scratch)
}

// The counts file begins with the received bytes of stdout and stderr, which is all that earlier
// versions write and read. The progress of both streams follows, with a checksum.
const (
	plainCountsSize = 2 * 8
	progressSize    = 8 + 8 + sha256.Size
)

// counts stores the progress of a live record's streams for a later process. It is safe for
// concurrent use.
type counts struct {
	mu      sync.Mutex
	streams [2]progress
	file    *os.File
	buffer  []byte // so that a write allocates nothing
	closed  bool
}

// set stores the progress of a stream. Its file has to contain the kept bytes already.
func (c *counts) set(r *record, suffix string, p progress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored := &c.streams[0]
	if suffix == suffixStderr {
		stored = &c.streams[1]
	}
	if c.closed || *stored == p {
		return
	}
	*stored = p
	var err error
	if c.file == nil {
		c.file, err = os.OpenFile(r.file(suffixCounts), os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err == nil {
		c.buffer = encodeCounts(c.buffer, c.streams)
		_, err = c.file.WriteAt(c.buffer, 0)
	}
	if err != nil {
		c.closed = true // log this only once
		// What the file says may become wrong, and a later process would take that for damage.
		r.warn("the output can't be checked after a restart of the agent", errors.Join(err, r.remove(suffixCounts)))
	}
}

func (c *counts) close(r *record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed, c.buffer = true, nil
	if c.file == nil {
		return
	}
	if err := c.file.Close(); err != nil {
		r.warn("could not close the file of output counts", err)
	}
	c.file = nil
}

// load returns the progress that an earlier process has stored. Without a usable file it returns
// none. The streams then continue where their files end, and the runtime reports a gap if they
// had received more.
func (c *counts) load(r *record) [2]progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	data, err := os.ReadFile(r.path(suffixCounts))
	if err == nil {
		c.streams, err = decodeCounts(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.logDamage(suffixCounts, err)
	}
	if err == nil && len(data) > plainCountsSize {
		c.removeOutdatedWindows(r, data)
	}
	return c.streams
}

// removeOutdatedWindows removes the window of a stream whose plain count is not the checked one. An
// earlier version may have continued that stream, and overwritten the window. Its count can't be
// told from a damaged one, so it is not used, and an attached reader gets a gap.
func (c *counts) removeOutdatedWindows(r *record, data []byte) {
	for i, p := range c.streams {
		if int64(binary.LittleEndian.Uint64(data[8*i:])) == p.bytes {
			continue
		}
		if err := r.remove(r.streams[i].window.suffix()); err != nil {
			r.warn("could not remove an output file", err)
		}
	}
}

// encodeCounts overwrites buffer, which may be nil.
func encodeCounts(buffer []byte, streams [2]progress) []byte {
	b := buffer[:0]
	for _, p := range streams {
		b = binary.LittleEndian.AppendUint64(b, uint64(p.bytes))
	}
	for _, p := range streams {
		b = binary.LittleEndian.AppendUint64(b, uint64(p.bytes))
		b = binary.LittleEndian.AppendUint64(b, uint64(p.kept))
		b = append(b, p.sha256[:]...)
	}
	return seal(b, plainCountsSize)
}

func decodeCounts(data []byte) (streams [2]progress, err error) {
	switch {
	case len(data) <= plainCountsSize:
		var plain [plainCountsSize]byte
		copy(plain[:], data)
		for i := range streams {
			streams[i].bytes = int64(binary.LittleEndian.Uint64(plain[8*i:]))
		}
	case sealed(data[plainCountsSize:], 2*progressSize):
		for i := range streams {
			b := data[plainCountsSize+i*progressSize:]
			streams[i] = progress{bytes: int64(binary.LittleEndian.Uint64(b)), kept: int64(binary.LittleEndian.Uint64(b[8:])), sha256: [sha256.Size]byte(b[16:])}
		}
	default:
		return streams, errChecksum
	}
	for _, p := range streams {
		if err := checkSizes(p.bytes, p.kept); err != nil {
			return [2]progress{}, err
		}
	}
	return streams, nil
}
