package health

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/images"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// A disk is short while it has less than leastFree left, or a twentieth of its size if that is less. The same holds for its
// inodes. In units of that amount, this happens as it fills:
//
//	2    all images that no task uses are removed, one after the other
//	5/4  downloads of images wait
//	1    the owner who holds the most gives way; the node takes no tasks if nobody holds much
//	1/4  the node takes no tasks
const (
	leastFree = 1 << 30
	smallDisk = 20
	// Idle images are removed earlier, to keep 1/comfortPart free. A full cache then does not fire the alert ECSDiskNearlyFull.
	comfortPart = 6
	unlimited   = 1 << 60
)

// Disk is a file system that tasks write to.
type Disk struct {
	Dir                string
	Device             uint64
	Free, Size         int64 // bytes
	FreeInodes, Inodes int64 // both are 0 if the file system has no limit
}

func (d Disk) least() int64 { return min(leastFree, d.Size/smallDisk) }

// inodeSize returns the bytes that an inode stands for, so that the same limits serve for both.
func (d Disk) inodeSize() int64 { return max(1, d.Size/max(1, d.Inodes)) }

func (d Disk) free() images.Space {
	if d.Inodes <= 0 || d.Inodes > d.Size {
		return images.Space{Bytes: d.Free, Inodes: unlimited}
	}
	return images.Space{Bytes: d.Free, Inodes: d.FreeInodes * d.inodeSize()}
}

// room returns what is free of the scarcer resource.
func (d Disk) room() int64 { return min(d.Free, d.free().Inodes) }

// critical reports whether the disk may be full before anything that takes time can help.
func (d Disk) critical() bool { return d.room() < d.least()/4 }

// wanted returns the room that a node needs. One that is closed needs more, so that its state does not change back and forth.
func (d Disk) wanted(closed bool) int64 {
	if closed {
		return d.least() * 3 / 2
	}
	return d.least()
}

// Disks returns the file systems with the directories. Those that can't be examined are
// left out, because the checks of the engine and the journal notice a broken disk or a hidden directory.
func Disks(dirs ...string) []Disk {
	var all []Disk
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(dirs))) {
		var s unix.Statfs_t
		var file unix.Stat_t
		if dir == "" || unix.Statfs(dir, &s) != nil || unix.Stat(dir, &file) != nil {
			continue
		}
		all = append(all, Disk{Dir: dir, Device: file.Dev, Free: int64(s.Bavail) * s.Bsize, Size: int64(s.Blocks) * s.Bsize, FreeInodes: int64(s.Ffree), Inodes: int64(s.Files)})
	}
	return all
}

// shortOfDisk returns why the node can't take tasks, or "". before says whether it has been closed for that.
func shortOfDisk(disks []Disk, before bool) string {
	for _, d := range disks {
		switch least := d.wanted(before); {
		case d.Free < least:
			return fmt.Sprintf("the disk with %s is nearly full: %s are free, and tasks need %s", d.Dir, api.Size(d.Free>>20<<20), api.Size(least>>20<<20))
		case d.room() < least:
			return fmt.Sprintf("the disk with %s has nearly no inodes left: %d are free, and tasks need %d", d.Dir, d.FreeInodes, least/d.inodeSize())
		}
	}
	return ""
}

// Room does what images.Node.Room describes. The room is very large while the engine's disks are not known.
func (h *Monitor) Room() images.Room {
	engine, room := h.Engine(), images.Room{Spare: images.Space{Bytes: unlimited, Inodes: unlimited}}
	for _, d := range h.cfg.Disks(engine.Dir, engine.Layers) {
		if d.room()-2*d.least() < min(room.Spare.Bytes, room.Spare.Inodes) {
			room.Size, room.Overdraft, room.Comfort = d.Size, d.least()*3/4, d.Size/comfortPart-2*d.least()
		}
		room.Spare = images.Space{Bytes: min(room.Spare.Bytes, d.Free-2*d.least()), Inodes: min(room.Spare.Inodes, d.free().Inodes-2*d.least())}
	}
	return room
}

// SpareDisk returns how many bytes the agent can write into a directory and still stay well away from the point at
// which its disk is short. It is negative if less is free already, and 0 if that is unknown.
func SpareDisk(dir string) int64 {
	disks := Disks(dir)
	if len(disks) == 0 {
		return 0
	}
	return disks[0].Free - 2*disks[0].least()
}

// checkDisks checks whether there is space for what tasks write.
func (h *Monitor) checkDisks() {
	before, engine := h.closedForDisk(), h.Engine()
	disks := h.cfg.Disks(engine.Dir, engine.Layers, h.cfg.Dir)
	if watched, ok := h.containerDisk(); ok && h.relieved.Load() {
		disks = slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return d.Device == watched.Device && !d.critical() })
	}
	why := shortOfDisk(disks, before)
	if before == (why != "") {
		return // keep the first text, because every change is committed
	}
	h.mu.Lock()
	h.mu.disk = why
	h.mu.Unlock()
	h.cfg.Log.Warn("free disk space", "unfit", cmp.Or(why, "no longer"))
	wait.Notify(h.changed)
}

func (h *Monitor) closedForDisk() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.disk != ""
}

// containerDisk returns the file system with the engine's files, or false if it is unknown.
func (h *Monitor) containerDisk() (Disk, bool) {
	engine := h.Engine()
	all := h.cfg.Disks(cmp.Or(engine.Layers, engine.Dir))
	if len(all) == 0 {
		return Disk{}, false
	}
	return all[0], true
}

// TouchDisk makes a tiny write to the disk of images and containers, and so blocks while that hangs.
func (h *Monitor) TouchDisk() {
	engine := h.Engine()
	_ = os.Chtimes(cmp.Or(engine.Layers, engine.Dir), time.Now(), time.Time{}) // a disk that refuses it does not hang
}
