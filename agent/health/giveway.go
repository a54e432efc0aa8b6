package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"ecs/agent/images"
)

const (
	// chooseAfter is how long a choice waits for a new and complete count of every program. It waits only for
	// chooseSoon if the disk is critical, and it is already clear who fills it.
	chooseAfter, chooseSoon = 10 * time.Second, 200 * time.Millisecond
	// imageGoneWithin is how long the image of an ended program is expected to outlast its container.
	imageGoneWithin = 3 * time.Second
	// removedWithin is how long the files of an ended program are expected to be removed soon.
	removedWithin = 30 * time.Second
	// claimLasts is how long a claim holds unless it is repeated, and claimCount how old a count may be that decides on one.
	claimLasts, claimCount = time.Second, 10 * time.Second
)

// holdings is what the programs of a node take of one resource of a disk. Inodes are weighed as in Disk.inodeSize.
type holdings struct {
	running       []*writer
	of            map[*writer]int64 // its files, and its share of its image
	held, written map[string]int64  // by owner, with and without images
	freed         int64             // what the programs that have ended will free soon
}

// weigh returns an amount in the resource that is scarcer.
func (w *diskWatch) weigh(bytes, inodes int64) int64 {
	if w.inodeSize > 0 {
		return inodes * w.inodeSize
	}
	return bytes
}

func (w *diskWatch) holdings() holdings {
	users, owner, common := map[string]int64{}, map[string]string{}, map[string]bool{} // by layer
	for _, t := range w.writers {
		for _, l := range t.Layers {
			common[l.Dir] = common[l.Dir] || users[l.Dir] > 0 && owner[l.Dir] != t.Owner
			users[l.Dir], owner[l.Dir] = users[l.Dir]+1, t.Owner
		}
	}
	h := holdings{of: map[*writer]int64{}, held: map[string]int64{}, written: map[string]int64{}}
	for _, t := range w.writers {
		own := w.weigh(t.bytes, t.inodes)
		h.of[t] = own
		for _, l := range t.Layers {
			if !common[l.Dir] { // no owner could free such a layer
				h.of[t] += w.weigh(l.Bytes, l.Inodes) / users[l.Dir]
			}
		}
		if t.over.IsZero() {
			h.running = append(h.running, t)
			h.held[t.Owner] += h.of[t]
			h.written[t.Owner] += own
		} else if time.Since(t.over) < removedWithin {
			h.freed += h.of[t]
		}
	}
	return h
}

// largest returns the program that gives way first, or nil. It belongs to the owner who holds the most. Programs without a
// disk limit that hold at least much come before the others, which stay within what they asked for.
func (h holdings) largest(much int64) *writer {
	holders := slices.DeleteFunc(slices.Clone(h.running), func(t *writer) bool { return h.of[t] == 0 || t.Container == nil })
	if len(holders) == 0 {
		return nil
	}
	unbounded := func(t *writer) int64 {
		if t.DiskLimit > 0 || h.of[t] < much {
			return 0
		}
		return h.of[t]
	}
	return slices.MaxFunc(holders, func(a, b *writer) int {
		return cmp.Or(cmp.Compare(h.held[a.Owner], h.held[b.Owner]), cmp.Compare(unbounded(a), unbounded(b)), cmp.Compare(h.of[a], h.of[b]),
			cmp.Compare(a.restraint.strikes, b.restraint.strikes))
	})
}

// giveWay stops a program of the owner who holds the most of a disk that lacks that much, if that helps. It reports whether
// the tasks hold enough for the node to stay open.
func (w *diskWatch) giveWay(ctx context.Context, d Disk, lacks int64) (open bool) {
	if !d.critical() && time.Since(w.released) < imageGoneWithin {
		return true
	}
	h, most := w.holdings(), int64(0)
	for _, n := range h.written {
		most = max(most, n)
	}
	largest := h.largest(d.least() / 8)
	if w.tooEarlyToChoose(d, h, largest) {
		return true
	}
	// If something else has filled the disk, the node closes, and its tasks may use half of what is left.
	open = most >= d.least()/2 || w.claimed()
	if h.freed >= lacks || largest == nil || !open && (most < d.least()/8 || d.room() >= d.least()/2) || w.spare(ctx, largest, h.running, d) {
		return open || h.freed >= lacks
	}
	what := fmt.Sprintf("the disk of its node was nearly full, and it had written most: %s of the %s of its key or team", rounded(largest.bytes), rounded(h.written[largest.Owner]))
	if w.inodeSize > 0 {
		what = fmt.Sprintf("the disk of its node had nearly no inodes left, and its key or team had the most files: %d, of which this task had %d", h.held[largest.Owner]/w.inodeSize, h.of[largest]/w.inodeSize)
	} else if ofImages := h.held[largest.Owner] - h.written[largest.Owner]; ofImages > h.written[largest.Owner] {
		what = fmt.Sprintf("the disk of its node was nearly full, and its key or team held the most: %s of images, and %s that its tasks had written", rounded(ofImages), rounded(h.written[largest.Owner]))
	}
	w.end(largest, what)
	return open
}

// tooEarlyToChoose reports whether files that have not been counted yet could change which program gives way. That is
// likely at first, because the program with the most files takes the longest to count. largest is the choice so far, or nil.
func (w *diskWatch) tooEarlyToChoose(d Disk, h holdings, largest *writer) bool {
	patience, held := chooseAfter, int64(0)
	if largest != nil {
		held = h.held[largest.Owner]
		if d.critical() && (largest.gained >= d.least()/4 && !w.outdated(largest) || held > d.Size/2) {
			patience = chooseSoon
		}
	}
	if time.Since(w.short) >= patience {
		return false
	}
	for _, t := range w.writers {
		if t == largest && d.critical() {
			continue // the rest of its files can only confirm the choice
		}
		if t.over.IsZero() && t.counting && w.outdated(t) {
			return true
		}
		// The files of a program that has exited stay until its container is removed, but a count no longer finds them.
		uncounted := t.Container != nil && (!t.over.IsZero() || t.foundNothing) && (!t.killed || t.cutOff)
		if uncounted && largest != nil && t.Owner != largest.Owner && w.shrunk-t.atStart > held {
			return true
		}
	}
	return false
}

// outdated reports whether the files of a program have not been counted in full since the disk became short.
func (w *diskWatch) outdated(t *writer) bool { return t.counted.Before(w.short) || t.cutOff }

// Claim does what images.Node.Claim describes.
func (h *Monitor) Claim(ctx context.Context, c images.Claim) (hope bool) {
	h.ask(ctx, func(ctx context.Context, w *diskWatch) { hope = w.judgeClaim(ctx, c) })
	return hope
}

func (w *diskWatch) claimed() bool { return time.Now().Before(w.claimEnds) }

func (w *diskWatch) judgeClaim(ctx context.Context, c images.Claim) (hope bool) {
	d, ok := w.node.containerDisk()
	if !ok || w.update() != nil || max(c.Need.Bytes, c.Need.Inodes) > d.Size {
		return false
	}
	passing, unknown := false, false
	for id, t := range w.writers {
		passing = passing || id.Task != c.Task && t.HasImage && (t.Sandbox == nil || !t.over.IsZero())
		if t.Container != nil && t.over.IsZero() && time.Since(t.next) > claimCount {
			if unknown = true; !t.counting {
				w.count(ctx, t, func() {})
			}
		}
	}
	if unknown {
		return true
	}
	need := c.Need.Bytes
	if w.lack(d, 0, c.Need); w.inodeSize > 0 {
		need = c.Need.Inodes
	}
	h := w.holdings()
	if largest := h.largest(0); largest == nil || h.held[largest.Owner] <= h.held[c.Owner]+max(need, d.least()/2) {
		return passing
	}
	if c.Programs || c.Sandboxes && !passing {
		w.claim, w.claimEnds = c.Need, time.Now().Add(claimLasts)
	}
	return true
}

// lack returns how much a disk lacks to have least and more free, and notes which of its resources lacks more.
func (w *diskWatch) lack(d Disk, least int64, more images.Space) int64 {
	free := d.free()
	bytes, inodes := least+more.Bytes-free.Bytes, least+more.Inodes-free.Inodes
	if w.inodeSize = 0; inodes > bytes {
		w.inodeSize = d.inodeSize()
	}
	return max(bytes, inodes)
}
