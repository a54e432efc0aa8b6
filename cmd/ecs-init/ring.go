package main

import (
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// ring stores the bytes of a stream from base to end. Its size is a power of two.
type ring struct {
	buf       []byte
	base, end int64
}

// newRing allocates a stream's buffer outside of the heap. In the heap, its size would
// trigger a garbage collection when the program starts.
func newRing() []byte {
	buf, err := unix.Mmap(-1, 0, initwire.Ring, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return make([]byte, initwire.Ring)
	}
	return buf
}

// space returns the free space for the next bytes, which is empty if the ring is full. If
// it ends at the buffer's end, there may be more at its beginning.
func (r *ring) space() []byte {
	size := int64(len(r.buf))
	if size == 0 {
		return nil
	}
	at := r.end & (size - 1)
	return r.buf[at:min(size, at+size-(r.end-r.base))]
}

// slice returns at most that many bytes from an offset on, in two parts.
func (r *ring) slice(from int64, most int) (data, more []byte) {
	n := min(r.end-from, int64(most))
	if n <= 0 {
		return nil, nil
	}
	size := int64(len(r.buf))
	at := from & (size - 1)
	if at+n <= size {
		return r.buf[at : at+n], nil
	}
	return r.buf[at:], r.buf[:at+n-size]
}

// put copies as much of p as fits.
func (r *ring) put(p []byte) int {
	total := 0
	for len(p) > 0 {
		n := copy(r.space(), p)
		if n == 0 {
			break
		}
		r.end += int64(n)
		total, p = total+n, p[n:]
	}
	return total
}

// drop discards everything below an offset.
func (r *ring) drop(below int64) { r.base = min(max(r.base, below), r.end) }

// stream is one of the program's output streams.
type stream struct {
	ring
	kind initwire.Kind
	fd   int   // -1 once it has ended
	sent int64 // what was sent on this connection
}

// read reads the program's output. dead means that no process is left that could write
// more.
func (s *stream) read(dead bool) {
	for s.fd >= 0 {
		space := s.space()
		if len(space) == 0 {
			return
		}
		n, err := unix.Read(s.fd, space)
		switch {
		case n > 0:
			s.end += int64(n)
			if n < len(space) && !dead {
				return
			}
		case err == unix.EINTR:
		case err == unix.EAGAIN && !dead:
			return
		default: // the end, or a terminal's EIO
			s.close()
		}
	}
}

func (s *stream) close() {
	if s.fd >= 0 {
		unix.Close(s.fd)
		s.fd = -1
	}
}

// resume prepares for a connection to an agent that has the stream up to an offset.
func (s *stream) resume(have int64) {
	s.drop(have)
	s.sent = s.base
}
