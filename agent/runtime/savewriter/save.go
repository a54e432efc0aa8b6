package savewriter

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"ecs/agent/runtime"
)

const (
	// littleWork is how much copying a save may leave for the freeze, in the unit of copier.remainingWork. That much
	// copying takes about a millisecond.
	littleWork = 1 << 20
	// maxRounds limits how often a save tries to catch up with a running container.
	maxRounds = 3
)

// Container is a running container whose files are saved repeatedly.
type Container struct {
	History History
	// Touched lists the directories that every start of a container writes to. A change of only their times or modes
	// does not justify a first save, because the first save also stores the whole image.
	Touched []string
	// Open returns the container's files as they are mounted now. The caller closes the Source.
	Open func(context.Context) (Source, error)
	// Running calls do with a context that ends when the container ends. It fails if the container has already ended.
	Running func(ctx context.Context, do func(context.Context) error) error
	// Frozen is like Running, but during do no process of the container runs or is in the middle of a write.
	Frozen func(ctx context.Context, do func(context.Context) error) error
}

// Unchanged does what runtime.Saver.Unchanged describes.
func (c Container) Unchanged(ctx context.Context, q runtime.SaveRequest) bool {
	own, complete := c.History.find(q.Saved)
	last := c.History.read(own)
	if !complete || len(last.Weights) != len(own) {
		return false
	}
	from, err := c.Open(ctx)
	if err != nil {
		return false
	}
	defer from.Close()
	now, err := list(ctx, from, false, make(map[string]record, len(last.Listing.Files)))
	if len(q.Saved) == 0 {
		maps.DeleteFunc(now.Files, func(path string, r record) bool {
			return r.Kind == mergedDir && slices.Contains(c.Touched, path)
		})
		return err == nil && len(now.Files) == 0
	}
	if err != nil || len(between(last.Listing, now, from)) > 0 {
		return false
	}
	// Even without a change, a merge may be due: the layers waste space if many files were deleted during the last
	// save.
	return !usageOf(last, now, nil, q.Quota).wastes(len(own))
}

// Save does what runtime.Saver.WriteChanges describes, and returns runtime.Changes.Layers.
//
// Save copies the changed files to the spool while the container runs. It then freezes the container, lists the files
// once more, and copies only the files that have changed since. Finally it assembles the layer from the copies that
// match the last listing.
//
// Each round of copying begins with a brief freeze. If the listings before and after that freeze are equal, they
// describe the files at the time of the freeze, and Save needs no further freeze.
func (c Container) Save(ctx context.Context, to io.Writer, q runtime.SaveRequest) (layers []string, err error) {
	own, _ := c.History.find(q.Saved)
	c.History.prune(own)
	sum := sha256.New()
	s := &saving{Container: c, to: io.MultiWriter(to, sum), copier: newCopier(q.Spool), old: c.History.read(own)}
	err = c.Running(ctx, func(ctx context.Context) error { return s.prepare(ctx, own, q) })
	if err == nil {
		err = s.write(ctx)
	}
	if errors.Is(err, errTooMany) {
		*s = saving{Container: c, to: s.to, copier: s.copier}
		err = s.writeUnlisted(ctx)
	}
	layers = slices.Clone(own[:len(s.old.Weights)])
	if err != nil || s.needsNoLayer() {
		return layers, err
	}
	layers = append(layers, fmt.Sprintf("sha256:%x", sum.Sum(nil)))
	if s.now.Files != nil {
		// The error is ignored, because a full disk must not prevent the save.
		_ = c.History.write(layers, s.index())
	}
	return layers, nil
}

// saving holds the state of one call of Container.Save.
type saving struct {
	Container
	to     io.Writer
	copier *copier
	old    index   // old is the index of the saved layers that are kept.
	now    listing // now is the latest listing of the container's files.
	delta  delta   // delta leads from old.Listing to now.
	// exact is true if now describes the files at the last freeze, and the spool holds every item of delta.
	exact bool
}

func (s *saving) needsNoLayer() bool { return len(s.delta) == 0 && len(s.old.Weights) > 0 }

// compare updates s.now and s.delta, and then calls use.
func (s *saving) compare(ctx context.Context, frozen bool, use func(Source) error) error {
	from, err := s.Open(ctx)
	if err != nil {
		return err
	}
	defer from.Close()
	if s.now.Files == nil {
		s.now.Files = make(map[string]record, len(s.old.Listing.Files))
	}
	s.delta = nil // This lets the garbage collector free the old delta while the files are listed.
	s.now, err = list(ctx, from, frozen, s.now.Files)
	if err != nil {
		return err
	}
	s.delta = between(s.old.Listing, s.now, from)
	return use(from)
}

// prepare chooses the layers to keep, and copies files while the container runs.
func (s *saving) prepare(ctx context.Context, own []string, q runtime.SaveRequest) error {
	awaitTick()
	choose := func(from Source) error {
		kept := usageOf(s.old, s.now, s.delta, q.Quota).keep(q.Room)
		if kept < len(s.old.Weights) {
			s.old = s.History.read(own[:kept])
			s.delta = between(s.old.Listing, s.now, from)
		}
		return nil
	}
	// beforeFreeze is the fingerprint of the previous round's listing. It is 0 if an equal fingerprint would not prove
	// that the files are unchanged.
	var beforeFreeze uint64
	previousWork := int64(math.MaxInt64)
	for round := range maxRounds {
		err := s.compare(ctx, false, choose)
		if err != nil || s.copier.full {
			return err
		}
		items := s.delta.items()
		work := s.copier.remainingWork(items)
		now := s.now.fingerprint()
		unchanged := now != 0 && now == beforeFreeze
		// If the old listing borrows files, the function between has looked at the running container's files again.
		// Equal listings then do not prove that the delta is exact.
		s.exact = work == 0 && unchanged && !s.old.Listing.Borrows
		mayBeIdle := round == 0 && now != 0
		worthCopying := work > littleWork && work <= previousWork/2
		if !mayBeIdle && !worthCopying {
			break
		}
		writers, err := s.copyAhead(ctx, items)
		if err != nil {
			return err
		}
		beforeFreeze = 0
		if writers.none() {
			beforeFreeze = now
		}
		previousWork = work
		choose = func(Source) error { return nil }
	}
	return nil
}

// awaitTick waits for the next tick of fileClock, so that isRecent no longer applies to the files written so far.
func awaitTick() {
	// The wait is limited, because the clock may be set back meanwhile.
	const longest = 20 * time.Millisecond
	began := time.Now()
	for !fileClock().After(began) && time.Since(began) < longest {
		time.Sleep(time.Millisecond)
	}
}

// copyAhead freezes the container briefly, and then copies items to the spool while the container runs. It returns the
// Writers that were found during the freeze.
//
// The freeze has two purposes. It lets the writes in progress finish, which matters because a write sets ctime before
// it changes the content. It also ensures that no memory mapping of a file is overlooked.
func (s *saving) copyAhead(ctx context.Context, items []item) (Writers, error) {
	var from Source
	defer from.Close()
	err := s.Frozen(ctx, func(ctx context.Context) (err error) {
		from, err = s.Open(ctx)
		return err
	})
	if err != nil {
		return Writers{}, err
	}
	return from.Writers, s.copier.keep(ctx, from, items, false)
}

func (s *saving) write(ctx context.Context) (err error) {
	if !s.exact {
		err = s.catchUp(ctx)
	}
	if err != nil || s.needsNoLayer() || s.copier.full {
		return err
	}
	return s.copier.writeLayer(ctx, s.to, Source{}, s.delta.items())
}

// catchUp freezes the container, lists the files, and copies the items that are not in the spool yet. If the spool is
// full, catchUp also writes the layer during the freeze.
func (s *saving) catchUp(ctx context.Context) error {
	return s.Frozen(ctx, func(ctx context.Context) error {
		return s.compare(ctx, true, func(from Source) error {
			items := s.delta.items()
			err := s.copier.keep(ctx, from, items, true)
			if err != nil || s.needsNoLayer() || !s.copier.full {
				return err
			}
			return s.copier.writeLayer(ctx, s.to, from, items)
		})
	})
}

// writeUnlisted writes the layer when there are too many files for a listing. It copies all changes during the freeze,
// which needs no memory per file.
func (s *saving) writeUnlisted(ctx context.Context) error {
	c, start := s.copier, s.copier.size
	err := s.Frozen(ctx, func(ctx context.Context) error {
		from, err := s.Open(ctx)
		if err != nil {
			return err
		}
		defer from.Close()
		if !c.full {
			out := bufio.NewWriterSize(c, copyAtOnce)
			err = errors.Join(Write(ctx, out, from), out.Flush())
		}
		if c.full {
			return Write(ctx, s.to, from)
		}
		return err
	})
	if err != nil || c.full {
		return err
	}
	return c.replay(s.to, extent{start, c.size})
}

// index returns the index of the new layer.
func (s *saving) index() index {
	var weight int64
	for path, r := range s.now.Files {
		r.Layer = s.old.Listing.Files[path].Layer
		if s.delta[path].Kind != absent {
			r.Layer = uint8(len(s.old.Weights))
			weight += r.weight()
		}
		s.now.Files[path] = r
	}
	return index{s.now, append(s.old.Weights, weight)}
}
