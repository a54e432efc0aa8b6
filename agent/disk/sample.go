package disk

import (
	"golang.org/x/sys/unix"
)

// Resource is one of the two things that a disk can run out of.
type Resource int

// The resources.
const (
	Bytes Resource = iota
	Inodes
)

// Amount is a quantity of disk space.
type Amount struct {
	Bytes  int64
	Inodes int64
}

func (a Amount) plus(b Amount) Amount {
	return Amount{a.Bytes + b.Bytes, a.Inodes + b.Inodes}
}

// minus never returns a negative quantity.
func (a Amount) minus(b Amount) Amount {
	return Amount{max(0, a.Bytes-b.Bytes), max(0, a.Inodes-b.Inodes)}
}

func (a Amount) times(factor float64) Amount {
	return Amount{int64(float64(a.Bytes) * factor), int64(float64(a.Inodes) * factor)}
}

// atLeast returns the larger quantity of each resource.
func (a Amount) atLeast(b Amount) Amount {
	return Amount{max(a.Bytes, b.Bytes), max(a.Inodes, b.Inodes)}
}

func (a Amount) of(r Resource) int64 {
	if r == Inodes {
		return a.Inodes
	}
	return a.Bytes
}

func (a Amount) isZero() bool { return a == Amount{} }

// Tasks need minimumBytes of free space, or minimumShare of the disk if that is less.
const (
	minimumBytes = 1 << 30
	minimumShare = 0.05
)

// level is an amount of free space, as a multiple of the minimum that tasks need.
type level float64

const (
	// Below levelEarly, ended containers are removed at once, and so are unused images while a download runs. These
	// removals have to begin early, because files are written faster than they are removed.
	levelEarly level = 5.75
	// Below levelLow, everything that no task uses is removed.
	levelLow level = 2
	// A shortage ends at levelRecovered. The gap to levelShort keeps the node's state from changing back and forth.
	levelRecovered level = 1.5
	// Downloads must leave levelReserve free.
	levelReserve level = 1.25
	// A shortage begins below levelShort. Input files must leave that much free.
	levelShort level = 1
	// Below levelCritical, a fast writer can fill the disk at any moment.
	levelCritical level = 1.0 / 4
	// Below levelFull, writes are assumed to fail.
	levelFull level = 1.0 / 16
)

// idleShare is the part of the disk that is kept free by removing idle images. A full image cache then does not fire
// the alert ECSDiskNearlyFull.
const idleShare = 1.0 / 6

// Sample is the state of a file system at one moment.
type Sample struct {
	Dir    string // the directory that was measured
	Device uint64
	Size   Amount // Size.Inodes is 0 if the file system does not limit its inodes
	Free   Amount
}

// Measure samples the file system that has a directory. It returns false if the directory cannot be examined.
func Measure(dir string) (Sample, bool) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil || fs.Blocks == 0 {
		return Sample{}, false
	}
	var file unix.Stat_t
	if err := unix.Stat(dir, &file); err != nil {
		return Sample{}, false
	}
	s := Sample{Dir: dir, Device: file.Dev}
	s.Size.Bytes = int64(fs.Blocks) * fs.Bsize
	s.Free.Bytes = int64(fs.Bavail) * fs.Bsize
	// A file system without a limit reports either no inodes or an absurd number of them.
	if fs.Files <= uint64(s.Size.Bytes) {
		s.Size.Inodes = int64(fs.Files)
		s.Free.Inodes = int64(fs.Ffree)
	}
	return s, true
}

// at returns the free space that a level stands for. It is the same share of the inodes as of the bytes.
func (s Sample) at(l level) Amount {
	share := min(minimumShare, minimumBytes/float64(s.Size.Bytes))
	return s.Size.times(share * float64(l))
}

// lack returns how much has to be freed until the wanted amount is free.
func (s Sample) lack(wanted Amount) Amount {
	lack := wanted.minus(s.Free)
	if s.Size.Inodes == 0 {
		lack.Inodes = 0
	}
	return lack
}

// has reports whether the wanted amount is free.
func (s Sample) has(wanted Amount) bool { return s.lack(wanted).isZero() }

// below reports whether the free bytes or the free inodes are below a level.
func (s Sample) below(l level) bool { return !s.has(s.at(l)) }

// couldHold reports whether an amount would fit if the disk were empty.
func (s Sample) couldHold(a Amount) bool {
	s.Free = s.Size
	return s.has(a)
}

// inBytes converts a number of inodes to the same share of the disk's bytes, so that the two can be compared.
func (s Sample) inBytes(inodes int64) int64 {
	return int64(float64(inodes) / float64(max(1, s.Size.Inodes)) * float64(s.Size.Bytes))
}

// scarcer returns the resource of which the larger share of the disk is lacking.
func (s Sample) scarcer(lack Amount) Resource {
	if s.inBytes(lack.Inodes) > lack.Bytes {
		return Inodes
	}
	return Bytes
}

// headroom returns how many bytes can be written until the disk reaches a level, or the equivalent in inodes if that
// is less.
func (s Sample) headroom(l level) int64 {
	above := s.Free.minus(s.at(l))
	if s.Size.Inodes == 0 {
		return above.Bytes
	}
	return min(above.Bytes, s.inBytes(above.Inodes))
}
