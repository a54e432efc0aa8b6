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
	// littleWork is what a save may leave to be copied during the freeze, as copier.lacks counts it. That takes about a millisecond.
	littleWork = 1 << 20
	// mostRounds limits how often a save tries to catch up with a running container.
	mostRounds = 3
)

// Container is a running container whose files are saved again and again.
type Container struct {
	History History
	// Touched are directories in which every start writes. Their own times and modes alone are not worth a first save, which
	// would also store the whole image.
	Touched []string
	// Open returns its files as they are mounted now. The caller closes them.
	Open func(context.Context) (Source, error)
	// Running calls do with a context that ends with the container, and fails if that has ended.
	Running func(ctx context.Context, do func(context.Context) error) error
	// Frozen is like Running, but calls do while none of its processes runs or is in the middle of a write.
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
		maps.DeleteFunc(now.Files, func(path string, r record) bool { return r.Kind == mergedDir && slices.Contains(c.Touched, path) })
		return err == nil && len(now.Files) == 0
	}
	// The layers waste space if many files were deleted during the last save.
	return err == nil && len(between(last.Listing, now, from)) == 0 && !usageOf(last, now, nil, q.Quota).wastes(len(own))
}

// Save does what runtime.Saver.WriteChanges describes, and returns runtime.Changes.Layers.
//
// It copies what has changed to the spool while the container runs. During the freeze, it lists the files once more, and copies
// only what has changed since. It then puts the layer together from those copies that match the last listing.
//
// If the listings before and after an instant of freeze are the same, they are those of that instant, and no other freeze is needed.
func (c Container) Save(ctx context.Context, to io.Writer, q runtime.SaveRequest) (layers []string, err error) {
	own, _ := c.History.find(q.Saved)
	c.History.prune(own)
	sum := sha256.New()
	s := &saving{Container: c, to: io.MultiWriter(to, sum), copier: newCopier(q.Spool), old: c.History.read(own)}
	if err = c.Running(ctx, func(ctx context.Context) error { return s.prepare(ctx, own, q) }); err == nil {
		err = s.write(ctx)
	}
	if errors.Is(err, errTooMany) {
		*s = saving{Container: c, to: s.to, copier: s.copier}
		err = s.writeUnlisted(ctx)
	}
	if layers = slices.Clone(own[:len(s.old.Weights)]); err != nil || s.needsNoLayer() {
		return layers, err
	}
	if layers = append(layers, fmt.Sprintf("sha256:%x", sum.Sum(nil))); s.now.Files != nil {
		_ = c.History.write(layers, s.index()) // a full disk must not keep the files from being saved
	}
	return layers, nil
}

// saving is one call of Container.Save.
type saving struct {
	Container
	to     io.Writer
	copier *copier
	old    index // of the layers that are kept
	now    listing
	delta  delta // between these
	exact  bool  // now describes the last freeze, and the spool has all of delta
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
	s.delta = nil // its memory can be freed meanwhile
	if s.now, err = list(ctx, from, frozen, s.now.Files); err != nil {
		return err
	}
	s.delta = between(s.old.Listing, s.now, from)
	return use(from)
}

// prepare chooses the layers to keep, and copies files while the container runs.
func (s *saving) prepare(ctx context.Context, own []string, q runtime.SaveRequest) error {
	awaitTick()
	choose := func(from Source) error {
		if kept := usageOf(s.old, s.now, s.delta, q.Quota).keep(q.Room); kept < len(s.old.Weights) {
			s.old = s.History.read(own[:kept])
			s.delta = between(s.old.Listing, s.now, from)
		}
		return nil
	}
	var beforeFreeze uint64 // the fingerprint of the last round, or 0 if it proves nothing
	for round, before := 0, int64(math.MaxInt64); round < mostRounds; round++ {
		if err := s.compare(ctx, false, choose); err != nil || s.copier.full {
			return err
		}
		items := s.delta.items()
		work, now := s.copier.lacks(items), s.now.fingerprint()
		s.exact = work == 0 && now != 0 && now == beforeFreeze && !s.old.Listing.Borrows // between then looks at the files again
		if mayRest := round == 0 && now != 0; !mayRest && (work <= littleWork || work > before/2) {
			break
		}
		writers, err := s.copyAhead(ctx, items)
		if err != nil {
			return err
		}
		if beforeFreeze = 0; writers.none() {
			beforeFreeze = now
		}
		before, choose = work, func(Source) error { return nil }
	}
	return nil
}

// awaitTick waits until the files that have been written so far are no longer recent; see isRecent.
func awaitTick() {
	const longest = 20 * time.Millisecond // in case the clock is set back
	for began := time.Now(); !fileClock().After(began) && time.Since(began) < longest; {
		time.Sleep(time.Millisecond)
	}
}

// copyAhead begins with an instant of freeze. A write sets ctime before it changes the content, so those in progress have to
// end first. Nor can a mapping of a file be overlooked then. It returns the writers of that instant.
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

// catchUp lists the files during a freeze, and copies what the spool lacks. If that is full, it writes the layer itself.
func (s *saving) catchUp(ctx context.Context) error {
	return s.Frozen(ctx, func(ctx context.Context) error {
		return s.compare(ctx, true, func(from Source) error {
			items := s.delta.items()
			if err := s.copier.keep(ctx, from, items, true); err != nil || s.needsNoLayer() || !s.copier.full {
				return err
			}
			return s.copier.writeLayer(ctx, s.to, from, items)
		})
	})
}

// writeUnlisted copies all changes during the freeze, which needs no memory for each file.
func (s *saving) writeUnlisted(ctx context.Context) error {
	c, start := s.copier, s.copier.size
	err := s.Frozen(ctx, func(ctx context.Context) error {
		from, err := s.Open(ctx)
		if err != nil {
			return err
		}
		defer from.Close()
		if out := bufio.NewWriterSize(c, copyAtOnce); !c.full {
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
		if r.Layer = s.old.Listing.Files[path].Layer; s.delta[path].Kind != absent {
			r.Layer, weight = uint8(len(s.old.Weights)), weight+r.weight()
		}
		s.now.Files[path] = r
	}
	return index{s.now, append(s.old.Weights, weight)}
}
