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
	// littleWork is an amount of changed data, in bytes, that is small enough to copy while the container is frozen
	// (paused). Copying that much takes about a millisecond.
	littleWork = 1 << 20
	// maxRounds limits how many times one save lists and copies the changed files while the container keeps running.
	maxRounds = 3
)

// Container is a running container whose files are saved repeatedly.
type Container struct {
	History History
	// Touched lists the directories that change in every container merely because it starts, such as /etc. If the
	// container has never been saved, Unchanged ignores changes to their times and modes. Such a trivial change should
	// not trigger the first save, which is costly because it also stores the whole image.
	Touched []string
	// Open returns the container's files as they are mounted now. The caller closes the Source.
	Open func(context.Context) (Source, error)
	// Running calls the function "do" without freezing the container. The context that it passes is cancelled when the
	// container ends. Running fails if the container has already ended.
	Running func(ctx context.Context, do func(context.Context) error) error
	// Frozen is like Running, but it freezes the container until do returns. No process of the container is in the
	// middle of a write during that time.
	Frozen func(ctx context.Context, do func(context.Context) error) error
}

// Unchanged reports whether a save can be skipped because the files have not changed. It does not freeze the container.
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
// The layer must show the files at one moment, so Save has to freeze the container. To keep the freeze short, Save
// first copies the changed files to a temporary file (q.Spool) while the container runs. It does so in up to maxRounds
// rounds. It then freezes the container, lists the files once more, and copies only the files that have changed since.
// Finally it assembles the layer from the copies that match the last listing.
//
// That final freeze can often be skipped. Each round also freezes the container briefly before it copies. If the files
// are listed before and after that brief freeze and nothing differs, the listing already shows them at a frozen moment.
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
		// The index lets the next save find out what has changed. An error is ignored, because a full disk must not
		// prevent this save. Without the index, the next save is merely larger.
		_ = c.History.write(layers, s.index())
	}
	return layers, nil
}

// saving holds the state of one call of Container.Save.
type saving struct {
	Container
	to     io.Writer
	copier *copier
	// old describes the files that earlier saves have stored. It covers only the layers that this save keeps.
	old index
	now listing // now is the latest listing of the container's files.
	// delta holds the differences between s.old.Listing and s.now. They become the entries of the new layer.
	delta delta
	// exact is true if the container need not be frozen again: s.now matches the files as they were during the last
	// freeze, and every entry of s.delta has been copied.
	exact bool
}

func (s *saving) needsNoLayer() bool { return len(s.delta) == 0 && len(s.old.Weights) > 0 }

// compare lists the container's files into s.now, and stores their differences from the saved layers in s.delta. It
// then calls use with the Source from which the files can be read, and closes the Source afterwards.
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

// prepare is the first phase of a save, during which the container keeps running. It chooses which layers of earlier
// saves to keep, and then copies the changed files to a temporary file (q.Spool).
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
	// beforeFreeze is the hash of the file listing from the previous round, taken before copyAhead briefly froze the
	// container. If the next listing has the same hash, no file has changed. beforeFreeze is 0 if a process can write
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
		// If Borrows is set, the saved layers may hold unchanged files of the container's image, which s.now need not
		// list. An unchanged fingerprint then says nothing about those files. s.compare has checked whether they were
		// deleted, but only while the container was running. So the container must be frozen again.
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
	// The wait is limited, because it could otherwise take very long if the system clock is set back.
	const longest = 20 * time.Millisecond
	began := time.Now()
	for !fileClock().After(began) && time.Since(began) < longest {
		time.Sleep(time.Millisecond)
	}
}

// copyAhead freezes the container briefly, and then copies items to the save's temporary file while the container runs.
// The result says which files the container's processes can write without updating the files' ctime, for example
// through a memory mapping.
//
// The freeze has two purposes. First, it lets the writes in progress finish. A write sets ctime before it changes the
// content, so an unfinished write could change a copied file unnoticed. Second, the processes' memory mappings can be
// listed reliably only while the processes are frozen.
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

// catchUp freezes the container and lists its files. It adds to the save's temporary file the changes that s.prepare
// has not copied yet. If that file is full, catchUp writes the whole layer to s.to before it lets the container
// continue.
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

// writeUnlisted writes the layer without first listing the changed files. It is the fallback if their list does not fit
// in memory. The container stays frozen during the whole copy, so no list is needed to detect further changes.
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
