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
	// smallCopyBytes is how much changed data is acceptable to copy while the container is frozen (paused). Copying
	// that much takes about a millisecond.
	smallCopyBytes = 1 << 20
	// maxRounds limits how many times one save lists and copies the changed files while the container keeps running.
	maxRounds = 3
)

// Container is a running container whose files are saved repeatedly.
type Container struct {
	History History
	// ChangedByStart lists the directories that the start of any container modifies, such as /etc. If the container has
	// never been saved, Unchanged ignores changes to the times and modes of these directories. Otherwise the start
	// alone would trigger a first save, which is costly because it may have to store the whole image.
	ChangedByStart []string
	// Open returns the container's files as they are mounted now. The caller closes the Source.
	Open func(context.Context) (Source, error)
	// Running calls the given function while the container keeps running. That function gets a context that is
	// cancelled when the container ends. Running fails if the container has already ended.
	Running func(ctx context.Context, do func(context.Context) error) error
	// Frozen is like Running, but it freezes the container until do returns. No process of the container is in the
	// middle of a write during that time.
	Frozen func(ctx context.Context, do func(context.Context) error) error
}

// Unchanged reports whether saving the container can be skipped, because its files have not changed since the layers in
// q.Saved were written. It does not freeze the container. See runtime.Saver.Unchanged for the full contract.
func (c Container) Unchanged(ctx context.Context, q runtime.SaveRequest) bool {
	saved, complete := c.History.find(q.Saved)
	last := c.History.read(saved)
	if !complete || len(last.Weights) != len(saved) {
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
			return r.Kind == mergedDir && slices.Contains(c.ChangedByStart, path)
		})
		return err == nil && len(now.Files) == 0
	}
	if err != nil || len(diffListings(last.Listing, now, from)) > 0 {
		return false
	}
	// Even if no file has changed, a save may be needed to merge layers and so free space. For example, the last save
	// may have recorded that the task deleted many files. Those files still take space in the older layers.
	return !layerUsageOf(last, now, nil, q.Quota).wastesSpace(len(saved))
}

// Save writes the container's changes as one layer, as runtime.Saver.WriteChanges specifies. It returns the digests of
// the layers that it keeps from earlier saves, followed by the digest of the new layer if there is one.
//
// The layer must show the files as they were at one moment, so Save has to freeze the container. To keep the freeze
// short, it does most of the copying beforehand:
//  1. List the changed files, freeze the container for an instant so that writes in progress finish, and copy
//     the files to a temporary file (q.Spool) while the container runs. Do this up to maxRounds times.
//  2. Freeze the container, list the files again, and copy only those that lack an up-to-date copy.
//  3. Assemble the layer from the copies that match the last listing.
//
// Step 2 can often be skipped. If two consecutive listings in step 1 are equal, nothing has changed between them. They
// then show the files as they were during the freeze in between.
func (c Container) Save(ctx context.Context, to io.Writer, q runtime.SaveRequest) (layers []string, err error) {
	saved, _ := c.History.find(q.Saved)
	c.History.prune(saved)
	sum := sha256.New()
	s := &saving{Container: c, to: io.MultiWriter(to, sum), copier: newCopier(q.Spool), old: c.History.read(saved)}
	err = c.Running(ctx, func(ctx context.Context) error { return s.prepare(ctx, saved, q) })
	if err == nil {
		err = s.write(ctx)
	}
	if errors.Is(err, errTooManyFiles) {
		*s = saving{Container: c, to: s.to, copier: s.copier}
		err = s.writeWithoutListing(ctx)
	}
	layers = slices.Clone(saved[:len(s.old.Weights)])
	if err != nil || s.needsNoLayer() {
		return layers, err
	}
	layers = append(layers, fmt.Sprintf("sha256:%x", sum.Sum(nil)))
	if s.now.Files != nil {
		// Store a list of the saved files, so that the next save can find out which files have changed. An error is
		// ignored, because a full disk must not make this save fail. Without the list, the next save is merely larger.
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
	// captured is true if the save can skip its final freeze of the container. A layer must show the files at a single
	// moment, and an earlier, brief freeze can serve as that moment. That requires that s.now shows the files as they
	// were during that freeze, and that every entry of s.delta has been copied.
	captured bool
}

func (s *saving) needsNoLayer() bool { return len(s.delta) == 0 && len(s.old.Weights) > 0 }

// compare lists the container's files in s.now, and stores their differences from the saved layers in s.delta. It then
// passes the open Source to the callback, which can read the files from it. The Source is closed when the callback
// returns.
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
	s.delta = diffListings(s.old.Listing, s.now, from)
	return use(from)
}

// prepare is the first phase of a save, during which the container keeps running. It chooses which layers of earlier
// saves to keep, and then copies the changed files to a temporary file (q.Spool).
func (s *saving) prepare(ctx context.Context, saved []string, q runtime.SaveRequest) error {
	awaitTick()
	chooseLayers := func(from Source) error {
		kept := layerUsageOf(s.old, s.now, s.delta, q.Quota).layersToKeep(q.MaxGrowth)
		if kept < len(s.old.Weights) {
			s.old = s.History.read(saved[:kept])
			s.delta = diffListings(s.old.Listing, s.now, from)
		}
		return nil
	}
	// Each round of the loop below lists the files, freezes the container briefly, and copies the changed files.
	// beforeFreeze is the fingerprint of the previous round's list. If the new list has the same fingerprint, no file
	// has changed since before that freeze.
	//
	// beforeFreeze is 0 if a process can change files without changing their metadata, for example through a memory
	// mapping. Equal fingerprints then prove nothing.
	var beforeFreeze uint64
	previousWork := int64(math.MaxInt64)
	for round := range maxRounds {
		err := s.compare(ctx, false, chooseLayers)
		if err != nil || s.copier.full {
			return err
		}
		items := s.delta.items()
		work := s.copier.remainingWork(items)
		fingerprint := s.now.fingerprint()
		unchanged := fingerprint != 0 && fingerprint == beforeFreeze
		// The container need not be frozen again if everything has been copied and no file has changed.
		//
		// There is one exception. Earlier saves may have included unchanged files of the image, because they are hard
		// links to a changed file. A listing covers only changed files, so it may not show that such a file was
		// deleted. s.compare checks separately whether these files still exist, but that check is reliable only while
		// the container is frozen.
		s.captured = work == 0 && unchanged && !s.old.Listing.Borrows
		mayBeIdle := round == 0 && fingerprint != 0
		worthCopying := work > smallCopyBytes && work <= previousWork/2
		if !mayBeIdle && !worthCopying {
			break
		}
		writers, err := s.copyAhead(ctx, items)
		if err != nil {
			return err
		}
		beforeFreeze = 0
		if writers.none() {
			beforeFreeze = fingerprint
		}
		previousWork = work
		chooseLayers = func(Source) error { return nil }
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

// copyAhead copies the given files to the save's temporary file while the container runs. It returns a description of
// the writes that would not update a file's ctime, such as writes through a memory mapping.
//
// Before copying, it freezes the container briefly, for two reasons:
//   - Writes in progress must finish. A save detects changes by ctime, and a write sets ctime before it changes
//     the content. An unfinished write could therefore change a file unnoticed after the file was copied.
//   - The memory mappings of a process can be listed reliably only while the process is frozen.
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
	return from.Writers, s.copier.spoolItems(ctx, from, items, false)
}

func (s *saving) write(ctx context.Context) (err error) {
	if !s.captured {
		err = s.catchUp(ctx)
	}
	if err != nil || s.needsNoLayer() || s.copier.full {
		return err
	}
	return s.copier.writeLayer(ctx, s.to, Source{}, s.delta.items())
}

// catchUp freezes the container, lists its files, and copies the remaining changes to the save's temporary file. If the
// temporary file is full, catchUp writes the whole layer to s.to before it lets the container continue.
func (s *saving) catchUp(ctx context.Context) error {
	return s.Frozen(ctx, func(ctx context.Context) error {
		return s.compare(ctx, true, func(from Source) error {
			items := s.delta.items()
			err := s.copier.spoolItems(ctx, from, items, true)
			if err != nil || s.needsNoLayer() || !s.copier.full {
				return err
			}
			return s.copier.writeLayer(ctx, s.to, from, items)
		})
	})
}

// writeWithoutListing is the fallback for a container whose changed files are too many to list in memory. It keeps the
// container frozen during the whole copy, so it needs no listing to detect further changes.
func (s *saving) writeWithoutListing(ctx context.Context) error {
	c, start := s.copier, s.copier.size
	err := s.Frozen(ctx, func(ctx context.Context) error {
		from, err := s.Open(ctx)
		if err != nil {
			return err
		}
		defer from.Close()
		if !c.full {
			out := bufio.NewWriterSize(c, copyBufferSize)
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

// index lists the files in all saved layers, including the layer that this save adds. It also records which layer holds
// each file, and the estimated size of each layer. The next save compares the container's files with this list to find
// the changes.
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
