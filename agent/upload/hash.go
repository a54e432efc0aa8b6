package upload

import "hash"

// hashOnce hashes bytes that are written again at each try of an upload. It skips those that it has seen,
// because while the store is down there is a try every few seconds, and hashing is most of its cost.
type hashOnce struct {
	sum             hash.Hash
	hashed, written int // bytes in all tries, and in this one
}

// rewind begins a try, which must write the same bytes as the earlier ones.
func (h *hashOnce) rewind() { h.written = 0 }

// Write implements io.Writer, and never fails.
func (h *hashOnce) Write(p []byte) (int, error) {
	h.written += len(p)
	if unseen := h.written - h.hashed; unseen > 0 {
		h.sum.Write(p[len(p)-unseen:])
		h.hashed = h.written
	}
	return len(p), nil
}
