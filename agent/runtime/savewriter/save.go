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
	// littleWork is the number of bytes that a save may leave to be copied while the container is frozen (paused).
	// Copying that much takes about a millisecond.
	littleWork = 1 << 20
	// maxRounds limits how many times one save lists and copies the changed files while the container keeps running.
	maxRounds = 3
)

// Container is a running container whose files are saved repeatedly.
type Container struct {
	History History
	// Touched lists the directories that are written to whenever a container starts. Before the first save, Unchanged
	// ignores their times and modes. A first save is too costly for such a change, because it also stores the whole
	// image.
	Touched []string
	// Open returns the container's files as they are mounted now. The caller closes the Source.
	Open func(context.Context) (Source, error)
	// Running calls the function do, and cancels its context when the container ends. Running fails if the container
	// has already ended.
	Running func(ctx context.Context, do func(context.Context) error) error
	// Frozen is like Running, but it pauses the container while the function do runs. No process of the container is in
	// the middle of a write during that time.
	Frozen func(ctx context.Context, do func(context.Context) error) error
}

// Unchanged reports whether a save can be skipped because the files have not changed. It does not pause the container.
// runtime.Saver.Unchanged has the full contract.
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
	// A save may be needed even without a change, in order to merge layers. This happens if the last save recorded many
	// deletions, because the deleted files still take space in the older layers.
	return !usageOf(last, now, nil, q.Quota).wastes(len(own))
}

// Save writes the container's changes as one layer, as runtime.Saver.WriteChanges specifies. It returns the digests of
// the earlier saved layers that are kept, followed by the digest of the new layer if there is one.
//
// Save copies the changed files to a temporary file (the spool) while the container runs. It then freezes (pauses) the
// container, lists the files once more, and copies only the files that have changed since. Finally it assembles the
// layer from the copies that match the last listing.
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
		// The error is ignored, because a full disk must not prevent the save. A missing index only makes the next save
		// larger.
		_ = c.History.write(layers, s.index())
	}
	return layers, nil
}

// saving holds the state of one call of Container.Save.
type saving struct {
	Container
	to     io.Writer
	copier *copier
	// old describes the files in the earlier saved layers that this save keeps.
	old index
	now listing // now is the latest listing of the container's files.
	// delta holds the changes from old.Listing to now, which are the entries of the new layer.
	delta delta
	// exact is true if the container need not be frozen again. In that case the field now shows the files as they were
	// during the last freeze, and every entry of delta has been copied.
	exact bool
}

func (s *saving) needsNoLayer() bool { return len(s.delta) == 0 && len(s.old.Weights) > 0 }

// compare lists the container's files into s.now, and stores their differences from the saved layers in s.delta. It
// then passes the open files to the callback use.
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

// prepare chooses which of the earlier saved layers to keep. It then copies the changed files to the temporary file
// while the container runs.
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
	// beforeFreeze is the hash of the file listing from the previous round of the loop. It is 0 if a process can write
	// to files without changing their metadata, because an equal hash then proves nothing.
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
		// Borrows means that the old listing may include unchanged files of the image. To compute the delta, compare
		// has then looked those files up in the running container. They may have changed since the freeze, so equal
		// listings are not enough.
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

// awaitTick waits until the coarse clock that Linux uses for file times has advanced. After that, any further write to
// a file changes the file's ctime.
func awaitTick() {
	// The wait is limited, because the clock may be set back meanwhile.
	const longest = 20 * time.Millisecond
	began := time.Now()
	for !fileClock().After(began) && time.Since(began) < longest {
		time.Sleep(time.Millisecond)
	}
}

// copyAhead freezes (pauses) the container briefly, and then copies items to the temporary file while the container
// runs. The result says which files the container's processes could change without changing their ctime.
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

// catchUp freezes (pauses) the container, lists the files, and copies the remaining changes to a temporary file. If
// that file is full, catchUp writes the whole layer to s.to before it lets the container continue.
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

// writeUnlisted writes the layer if the container has too many changed files to list them in memory. It keeps the
// container frozen (paused) while it copies all changes, so it need not remember each file.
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

// index returns the description of the saved files, including the new layer. The next save compares the container's
// files with this description.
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
