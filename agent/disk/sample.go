package disk

import (
	"golang.org/x/sys/unix"
)

// Resource is one of the two things that a disk can run out of.
type Resource int

// A disk can run out of bytes or out of inodes.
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

// minus subtracts b from a. A result that would be negative is 0 instead.
func (a Amount) minus(b Amount) Amount {
	return Amount{max(0, a.Bytes-b.Bytes), max(0, a.Inodes-b.Inodes)}
}

func (a Amount) times(factor float64) Amount {
	return Amount{int64(float64(a.Bytes) * factor), int64(float64(a.Inodes) * factor)}
}

// atLeast returns the maximum of a and b, taken separately for bytes and for inodes.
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

// These constants define the minimum free space that a node needs to run tasks. That minimum is minimumBytes, or the
// fraction minimumShare of the disk's capacity, whichever is smaller.
const (
	minimumBytes = 1 << 30
	minimumShare = 0.05
)

// level is a threshold for a disk's free space. It is given as a multiple of the minimum free space that tasks need.
type level float64

const (
	// When the free space is below levelEarlyCleanup, the containers of finished tasks are removed at once. If an image
	// is being downloaded, unused images are removed too. This threshold is high because writing files is faster than
	// deleting them, so the cleanup needs a head start.
	levelEarlyCleanup level = 5.75
	// When the free space is below levelLow, unused images are removed. So are the temporary files that are written
	// while a sandbox is being saved.
	levelLow level = 2
	// A disk shortage ends when the free space rises to levelRecovered. The gap between levelMinimum and levelRecovered
	// keeps a node from constantly entering and leaving a shortage.
	levelRecovered level = 1.5
	// levelDownloads is the free space that image downloads must leave on the disk.
	levelDownloads level = 1.25
	// A disk shortage begins when the free space falls below levelMinimum. The node then takes no new tasks. The node
	// also refuses to store a task's input files if they would bring the free space below this threshold.
	levelMinimum level = 1
	// When the free space is below levelCritical, a program that writes fast can fill the disk at any moment.
	levelCritical level = 1.0 / 4
	// When the free space is below levelFull, writes are assumed to fail.
	levelFull level = 1.0 / 16
)

// preferredFreeShare is the fraction of the disk that the agent tries to keep free. If less is free, the agent removes
// images that no task has used for a minute. Without this, cached images alone could trigger the monitoring alert
// ECSDiskNearlyFull.
const preferredFreeShare = 1.0 / 6

// Sample is the state of a file system at one moment.
type Sample struct {
	Dir    string // Dir is the directory that was measured.
	Device uint64
	Size   Amount // Size is the total capacity. Size.Inodes is 0 if the file system does not limit its inodes.
	Free   Amount
}

// Measure returns the size and the free space of the file system that holds dir. It returns false if dir cannot be
// examined.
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
	// A file system without a limit on inodes reports either zero inodes or an absurdly large number. Size.Inodes is 0
	// in both cases.
	if fs.Files <= uint64(s.Size.Bytes) {
		s.Size.Inodes = int64(fs.Files)
		s.Free.Inodes = int64(fs.Ffree)
	}
	return s, true
}

// at converts the free-space threshold l into bytes and inodes for this disk. Both are the same percentage of the
// disk's capacity. For example, on a disk of 100 GiB, level 2 means 2 GiB and 2% of the inodes.
func (s Sample) at(l level) Amount {
	share := min(minimumShare, minimumBytes/float64(s.Size.Bytes))
	return s.Size.times(share * float64(l))
}

// lack returns the difference between the wanted free space and the actual free space, or zero if enough is free.
func (s Sample) lack(wanted Amount) Amount {
	lack := wanted.minus(s.Free)
	if s.Size.Inodes == 0 {
		lack.Inodes = 0
	}
	return lack
}

// has reports whether the wanted amount is free.
func (s Sample) has(wanted Amount) bool { return s.lack(wanted).isZero() }

// below reports whether the free bytes or the free inodes are below the threshold l.
func (s Sample) below(l level) bool { return !s.has(s.at(l)) }

// exceeds reports whether an amount is more than the given fraction of the disk's bytes or of its inodes.
func (s Sample) exceeds(a Amount, fraction float64) bool {
	s.Free = s.Size.times(fraction)
	return !s.has(a)
}

// couldHold reports whether an amount would fit if the disk were empty.
func (s Sample) couldHold(a Amount) bool { return !s.exceeds(a, 1) }

// inBytes converts a number of inodes to bytes, so that the two can be compared. For example, 1 % of the disk's inodes
// becomes 1 % of its bytes.
func (s Sample) inBytes(inodes int64) int64 {
	return int64(float64(inodes) / float64(max(1, s.Size.Inodes)) * float64(s.Size.Bytes))
}

// scarcer returns the resource, Bytes or Inodes, with the larger shortfall. The argument holds both shortfalls. They
// are compared as fractions of the disk's capacity: 2 % of all inodes is more than 1 % of all bytes.
func (s Sample) scarcer(lack Amount) Resource {
	if s.inBytes(lack.Inodes) > lack.Bytes {
		return Inodes
	}
	return Bytes
}

// headroom returns how many bytes can be written before the free space falls to the given threshold. Inodes count too,
// and the smaller result is returned. For example, if only 1 % of the disk's inodes can be used before the threshold is
// reached, the result is at most 1 % of the disk's bytes.
func (s Sample) headroom(l level) int64 {
	above := s.Free.minus(s.at(l))
	if s.Size.Inodes == 0 {
		return above.Bytes
	}
	return min(above.Bytes, s.inBytes(above.Inodes))
}
