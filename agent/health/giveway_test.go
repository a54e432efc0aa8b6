package health

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// resident is a program that has written so many MiB, whose count takes some time.
type resident struct {
	runtime.Container
	owner   string
	written int64
	count   time.Duration
	image   string // the name of its only layer, which has 4,000 MiB
	killed  atomic.Bool

	began     time.Time
	perSecond int64 // how many MiB it has added in each second since then
}

func (r *resident) growth() int64 {
	return int64(time.Since(r.began).Seconds() * float64(r.perSecond<<20))
}

func (r *resident) Written(ctx context.Context) (runtime.Written, error) {
	if err := wait.Sleep(ctx, r.count); err != nil {
		return runtime.Written{}, err
	}
	return runtime.Written{Bytes: r.written<<20 + r.growth()}, nil
}

type residents []*resident

func (all residents) Running() int { return len(all) }

func (all residents) Programs() (map[task.AttemptID]*Program, error) {
	programs := map[task.AttemptID]*Program{}
	for i, r := range all {
		p := &Program{Owner: r.owner, Container: r, Kill: func(string) { r.killed.Store(true) }, Log: slog.New(slog.DiscardHandler)}
		if r.image != "" {
			p.Layers = []images.Layer{{Dir: r.image, Bytes: 4000 << 20}}
		}
		if !r.killed.Load() {
			programs[task.AttemptID{Attempt: i}] = p
		}
	}
	return programs, nil
}

// In each case, only the first program has to give way.
func TestTheOwnerWhoHoldsTheMostGivesWay(t *testing.T) {
	for name, all := range map[string]residents{
		"with several small tasks":          {{owner: "hog", written: 900}, {owner: "hog", written: 800}, {owner: "ann", written: 1500}},
		"with files that are slow to count": {{owner: "hog", written: 9000, count: 3 * time.Second}, {owner: "ann", written: 900}},
		"with an image":                     {{owner: "hog", written: 600, image: "own"}, {owner: "ann", written: 900}},
		"beside an image that owners share": {{owner: "hog", written: 900}, {owner: "ann", written: 1, image: "base"}, {owner: "bob", written: 1, image: "base"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := New(Config{Disks: func(...string) []Disk {
				d := Disk{Free: 700 << 20, Size: 100 << 30}
				for _, r := range all {
					if r.killed.Load() {
						d.Free += r.written << 20
					}
				}
				return []Disk{d}
			}})
			go h.WatchDisk(t.Context(), all) // the bubble waits for it
			time.Sleep(time.Minute)
			for i, r := range all {
				if r.killed.Load() != (i == 0) {
					t.Errorf("%s: program %d was killed: %t", name, i, r.killed.Load())
				}
			}
		})
	}
}

// lingering is a node whose first program has filled the disk. The files of a program stay for some seconds after its end.
type lingering struct {
	residents
	began      time.Time
	exitsAfter time.Duration // when the first program ends by itself
	killedAt   atomic.Pointer[time.Time]
}

const fillsAfter, removalTakes = 1500 * time.Millisecond, 4 * time.Second

// sinceEnd is negative while the first program runs.
func (n *lingering) sinceEnd() time.Duration {
	return time.Since(*cmp.Or(n.killedAt.Load(), new(n.began.Add(n.exitsAfter))))
}

func (n *lingering) disks(...string) []Disk {
	d := Disk{Free: 100 << 20, Size: 100 << 30}
	if time.Since(n.began) < fillsAfter || n.sinceEnd() > removalTakes {
		d.Free += n.residents[0].written << 20
	}
	return []Disk{d}
}

func (n *lingering) Programs() (map[task.AttemptID]*Program, error) {
	programs, err := n.residents.Programs()
	first := programs[task.AttemptID{}]
	first.Container, first.Kill = countedWhileRunning{first.Container, n}, func(string) { n.killedAt.Store(new(time.Now())) }
	if first.Ended = n.sinceEnd() > removalTakes/2; n.sinceEnd() > removalTakes {
		delete(programs, task.AttemptID{})
	}
	return programs, err
}

// countedWhileRunning finds no files after the end of its program, as real containers do.
type countedWhileRunning struct {
	runtime.Container
	node *lingering
}

func (c countedWhileRunning) Written(ctx context.Context) (runtime.Written, error) {
	n, err := c.Container.Written(ctx)
	if c.node.sinceEnd() >= 0 {
		return runtime.Written{}, nil
	}
	return n, err
}

func TestNoOtherOwnerGivesWayForFilesThatWereNotCounted(t *testing.T) {
	for _, count := range []time.Duration{0, 700 * time.Millisecond, 3 * time.Second} {
		for _, exitsAfter := range []time.Duration{fillsAfter, fillsAfter + time.Second, time.Hour} {
			for _, written := range []int64{200, 900} {
				synctest.Test(t, func(t *testing.T) {
					ann := &resident{owner: "ann", written: written}
					n := &lingering{residents: residents{{owner: "hog", written: 9000, count: count}, ann}, began: time.Now(), exitsAfter: exitsAfter}
					go New(Config{Disks: n.disks}).WatchDisk(t.Context(), n) // the bubble waits for it
					time.Sleep(time.Minute)
					if ann.killed.Load() || n.sinceEnd() < 0 {
						t.Errorf("the hog is counted in %s and exits after %s: it has ended: %t, and a program with %d MiB was killed: %t",
							count, exitsAfter, n.sinceEnd() >= 0, written, ann.killed.Load())
					}
				})
			}
		}
	}
}

func TestACountThatOutlastsItsProgramDoesNotForgetItsFiles(t *testing.T) {
	for name, late := range map[string]counted{
		"its end is not known yet":    {writer: &writer{inodes: 9000}},
		"its files are being removed": {writer: &writer{inodes: 9000, over: time.Now()}, Written: runtime.Written{Inodes: 50}},
	} {
		if new(diskWatch).note(late); late.writer.inodes != 9000 {
			t.Errorf("%s: the program has %d files, want 9000", name, late.writer.inodes)
		}
	}
}

func TestSlowCountsDoNotProtectAProgramThatIsFillingTheDisk(t *testing.T) {
	for name, hog := range map[string]*resident{
		"it still writes":         {owner: "hog", written: 9000, perSecond: 2000},
		"it has most of the disk": {owner: "hog", written: 60_000},
	} {
		synctest.Test(t, func(t *testing.T) {
			hog.began = time.Now()
			h := New(Config{Disks: func(...string) []Disk {
				return []Disk{{Free: max(0, 200<<20+hog.perSecond<<20*5/4-hog.growth()), Size: 100 << 30}}
			}})
			go h.WatchDisk(t.Context(), residents{hog, {owner: "ann", count: time.Hour}}) // the bubble waits for it
			time.Sleep(diskEvery + 2*chooseSoon)
			if !hog.killed.Load() {
				t.Errorf("%s, but it was not killed", name)
			}
		})
	}
}

func TestAChoiceWaitsOnlyForFilesThatCanChangeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for name, tt := range map[string]*struct {
			ann, other writer // ann's program has 900 MiB, and is the largest so far
			waits      bool
		}{
			"her own count is incomplete":                 {ann: writer{counting: true, cutOff: true}},
			"she writes a little during another count":    {ann: writer{growing: true, gained: 2 << 20}, other: writer{counting: true}, waits: true},
			"another was killed after a partial count":    {other: writer{over: now, killed: true, cutOff: true}, waits: true},
			"another was killed after a complete count":   {other: writer{over: now, killed: true}},
			"another has exited since it was small":       {other: writer{bytes: 1, inodes: 1, foundNothing: true}, waits: true},
			"another has exited, but began much too late": {other: writer{over: now, atStart: 8900 << 20}},
		} {
			tt.ann.Program, tt.other.Program = &Program{Owner: "ann", Container: &resident{}}, &Program{Owner: "other", Container: &resident{}}
			tt.ann.bytes, tt.ann.counted = 900<<20, now
			w := &diskWatch{writers: map[task.AttemptID]*writer{{}: &tt.ann, {Attempt: 1}: &tt.other}, short: now.Add(-time.Second), shrunk: 9000 << 20}
			if got := w.tooEarlyToChoose(Disk{Free: 100 << 20, Size: 100 << 30}, w.holdings(), &tt.ann); got != tt.waits {
				t.Errorf("%s: the choice waits: %t, want %t", name, got, tt.waits)
			}
		}
	})
}
