package spool

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

var errChecksum = errors.New("its checksum does not match")

func checksum(sum uint32, p []byte) uint32 {
	return crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), p)
}

// seal appends to b the checksum of its bytes from an index on.
func seal(b []byte, from int) []byte {
	return binary.LittleEndian.AppendUint32(b, checksum(0, b[from:]))
}

// sealed reports whether the first n bytes of b are followed by their checksum.
func sealed(b []byte, n int) bool {
	return len(b) >= n+crc32.Size && binary.LittleEndian.Uint32(b[n:]) == checksum(0, b[:n])
}

// sums has a checksum for each block of a stream between two offsets, so that a reader can check
// a range without reading the rest. Blocks end at the multiples of size. The first and the last
// one may be shorter. Bytes before from have no checksum, because an earlier version wrote them.
type sums struct {
	size, from, end int64
	crcs            []uint32
}

// sumsFrom returns the sums of no bytes, which continue at an offset.
func sumsFrom(offset, size int64) sums { return sums{size: size, from: offset, end: offset} }

// Write adds the bytes that follow end. It never fails.
func (s *sums) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if len(s.crcs) == 0 || s.end%s.size == 0 {
			s.crcs = append(s.crcs, 0)
		}
		n, last := min(int64(len(rest)), s.size-s.end%s.size), &s.crcs[len(s.crcs)-1]
		*last = checksum(*last, rest[:n])
		s.end, rest = s.end+n, rest[n:]
	}
	return len(p), nil
}

// forget drops the blocks that end at or before an offset, which must not be beyond end.
func (s *sums) forget(offset int64) {
	if n := offset/s.size - s.from/s.size; n > 0 {
		s.crcs, s.from = s.crcs[n:], offset-offset%s.size
	}
}

// block is the smallest part of a stream that can be checked.
type block struct {
	from, end int64
	crc       uint32
	unchecked bool // it has no checksum
}

// blockAt returns the block with the byte at an offset, which must be before end.
func (s *sums) blockAt(offset int64) block {
	start := offset - offset%s.size
	if offset < s.from {
		return block{from: offset, end: min(start+s.size, s.from), unchecked: true}
	}
	return block{from: max(start, s.from), end: min(start+s.size, s.end), crc: s.crcs[offset/s.size-s.from/s.size]}
}

// sumsHeader is the size of from, end and size, with which encoded sums begin. The checksums of
// the blocks follow, and then that of the encoding itself.
const sumsHeader = 8 + 8 + 4

// encode overwrites buffer, which may be nil.
func (s *sums) encode(buffer []byte) []byte { return seal(s.appendTo(buffer[:0]), 0) }

// appendTo appends the encoding without its checksum.
func (s *sums) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(s.from))
	b = binary.LittleEndian.AppendUint64(b, uint64(s.end))
	b = binary.LittleEndian.AppendUint32(b, uint32(s.size))
	for _, crc := range s.crcs {
		b = binary.LittleEndian.AppendUint32(b, crc)
	}
	return b
}

// maxBlock and maxOffset limit decoded sums, so that a block fits into memory and offsets can't overflow.
const (
	maxBlock  = 1 << 20
	maxOffset = 1 << 62
)

// decodeSums decodes the sums with which b begins.
func decodeSums(b []byte) (sums, error) { return decodeSumsAt(b, 0) }

// decodeSumsAt decodes sums that begin at an index, and whose checksum covers the bytes before them, too.
func decodeSumsAt(data []byte, at int) (sums, error) {
	if len(data) < at+sumsHeader {
		return sums{}, errChecksum
	}
	b := data[at:]
	s := sums{from: int64(binary.LittleEndian.Uint64(b)), end: int64(binary.LittleEndian.Uint64(b[8:])), size: int64(binary.LittleEndian.Uint32(b[16:]))}
	if s.from < 0 || s.end < s.from || s.end > maxOffset || s.size <= 0 || s.size > maxBlock {
		return sums{}, errChecksum
	}
	var blocks int64
	if s.end > s.from {
		blocks = (s.end-1)/s.size - s.from/s.size + 1
	}
	if blocks > int64(len(b)) || !sealed(data, at+sumsHeader+crc32.Size*int(blocks)) {
		return sums{}, errChecksum
	}
	s.crcs = make([]uint32, blocks)
	for i := range s.crcs {
		s.crcs[i] = binary.LittleEndian.Uint32(b[sumsHeader+crc32.Size*i:])
	}
	return s, nil
}
