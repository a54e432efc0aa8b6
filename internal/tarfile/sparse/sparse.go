// Package sparse reads and writes the tar archives of image layers without filling the holes of sparse files.
//
// A file with holes is stored in GNU's PAX sparse format 1.0: PAX records give the file's length, and the entry's
// content is a map of the extents that have data, followed by that data. Go's archive/tar does not write this format,
// and hides the map when it reads. It does return the right bytes, so Docker Engine and earlier releases of ECS unpack
// such a layer correctly, but write zeros into the holes.
package sparse

import (
	"cmp"
	"slices"

	"ecs/internal/tarfile"
)

const (
	// MaxLength limits the length of a sparse file, in bytes. A node with ext4 cannot create a longer one.
	MaxLength = 16<<40 - tarfile.DiskBlock
	// MaxExtents limits the extents of a written file. It keeps the map below 1 MiB, which is all that archive/tar
	// accepts.
	MaxExtents = 32_000
	// maxHoles is where AddHoles stops counting, in bytes. No disk is that large.
	maxHoles = 1 << 50
)

// Extent is a range of a file, in bytes.
type Extent struct{ Offset, Length int64 }

// End returns the offset after the extent's last byte.
func (e Extent) End() int64 { return e.Offset + e.Length }

// Map lists the extents of a file that have data, in ascending order. The rest of the file consists of holes.
type Map []Extent

// Whole returns the Map of a file that has no holes.
func Whole(length int64) Map { return Map{{0, length}} }

// Bytes returns the total length of the extents.
func (m Map) Bytes() (bytes int64) {
	for _, e := range m {
		bytes += e.Length
	}
	return bytes
}

// OnDisk estimates the disk space of the extents, in bytes. An extent that begins after a hole counts from the start of
// its first block, and one that ends before a hole counts to the end of its last block.
func (m Map) OnDisk() (bytes int64) {
	const block = tarfile.DiskBlock
	var counted int64
	for _, e := range m {
		if e.Length == 0 {
			continue
		}
		start := e.Offset / block * block
		if start > counted {
			bytes += (block - counted%block) % block
		}
		bytes += e.End() - max(start, counted)
		counted = e.End()
	}
	return bytes
}

// Holes returns how many more bytes of disk space a file of the given length needs if its holes are filled.
func (m Map) Holes(length int64) int64 { return max(0, length-m.OnDisk()) }

// AddHoles adds two sizes of holes. Holes cost their creator nothing, so the sum is capped to prevent an overflow.
func AddHoles(a, b int64) int64 { return min(min(a, maxHoles)+min(b, maxHoles), maxHoles) }

// Limited returns m with at most MaxExtents extents. It joins the extents around the smallest holes, and reuses the
// memory of m.
func (m Map) Limited() Map {
	excess := len(m) - MaxExtents
	if excess <= 0 {
		return m
	}
	holeBefore := func(i int) int64 { return m[i].Offset - m[i-1].End() }
	bySize := make([]int, 0, len(m))
	for i := 1; i < len(m); i++ {
		bySize = append(bySize, i)
	}
	slices.SortStableFunc(bySize, func(a, b int) int { return cmp.Compare(holeBefore(a), holeBefore(b)) })
	joins := make([]bool, len(m))
	for _, i := range bySize[:excess] {
		joins[i] = true
	}
	limited := m[:0]
	for i, e := range m {
		if joins[i] {
			last := &limited[len(limited)-1]
			last.Length = e.End() - last.Offset
		} else {
			limited = append(limited, e)
		}
	}
	return limited
}
