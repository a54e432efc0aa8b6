package commands

// ring has the bytes of a stream from base to end. Its size is 0 or a power of two.
type ring struct {
	buf       []byte
	base, end int64
}

func (r *ring) size() int64 { return int64(len(r.buf)) }
func (r *ring) full() bool  { return r.end-r.base == r.size() }

// resize enlarges the buffer.
func (r *ring) resize(size int64) {
	larger := ring{buf: make([]byte, size), base: r.base, end: r.base}
	for larger.end < r.end {
		larger.advance(copy(larger.space(r.base), r.from(larger.end)))
	}
	*r = larger
}

// space returns where the next bytes go. It uses free space first, and then that of the bytes before
// the offset keep. It is empty if there is neither.
func (r *ring) space(keep int64) []byte {
	if r.size() == 0 {
		return nil
	}
	if keep = min(max(keep, r.base), r.end); !r.full() {
		keep = r.base
	}
	at := r.end & (r.size() - 1)
	return r.buf[at:min(r.size(), at+r.size()-(r.end-keep))]
}

// advance records that n bytes were written to space.
func (r *ring) advance(n int) {
	r.end += int64(n)
	r.base = max(r.base, r.end-r.size())
}

// from returns some of the bytes at an offset, which must be at least base and less than end.
func (r *ring) from(offset int64) []byte {
	at := offset & (r.size() - 1)
	return r.buf[at:min(r.size(), at+r.end-offset)]
}

// discard frees the buffer and returns its size.
func (r *ring) discard() int64 {
	size := r.size()
	r.buf, r.base = nil, r.end
	return size
}
