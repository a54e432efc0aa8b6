package extract

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
)

// inMemory is how many bytes of file content an archive keeps in memory. Files that do not fit go to their targets as they arrive. It is a
// variable for tests.
var inMemory int64 = 64 << 20

const blockSize = 256 << 10

// Source is a tar that comes from a task.
type Source struct {
	// Dir is the directory of the container to which the names in the tar are relative.
	Dir string
	// Outputs are the absolute paths that were asked for.
	Outputs []string
	// Size is the size of the tar. It is Unknown for a tar that may be different each time.
	Size int64
	// Write writes the tar, and returns an error unless it was whole and undamaged.
	Write func(context.Context, io.Writer) error
}

// Unknown is a value of Source.Size.
const Unknown = -1

// Receive reads a tar once. It stages large files beside their destinations under temporary names, so no file is replaced before the whole
// tar has been checked. If the tar is large, a stream target gets data before that, but its last bytes are held back until CopyTo. The
// caller closes the archive.
func Receive(ctx context.Context, source Source, targets ...*Target) (*Archive, error) {
	a := &Archive{source: source, targets: targets, byName: make(map[string]int), placed: make(map[string]int), room: maxIndex, memory: inMemory}
	var whole []io.Writer
	var early []*Target
	streaming := false
	for _, t := range targets {
		t.prepare()
		switch {
		case t.isWholeTar():
			whole = append(whole, t.stream)
		case t.stream != nil && streaming: // two streams may have the same reader, so later streams wait for CopyTo
		case source.Size == Unknown || source.Size > inMemory:
			early, streaming = append(early, t), streaming || t.stream != nil
		}
	}
	block := make([]byte, blockSize)
	err := source.read(ctx, io.MultiWriter(whole...), func(h *tar.Header, content io.Reader) error {
		e, err := a.add(h, content)
		if err != nil {
			return err
		}
		if e.content.held {
			content = bytes.NewReader(e.content.data)
		}
		return offer(e, content, block, slices.DeleteFunc(slices.Clone(early), func(t *Target) bool { return !t.expects(e) }))
	})
	if err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

// Close removes the files that were not copied to their places.
func (a *Archive) Close() {
	for _, t := range a.targets {
		t.close()
	}
}

// read passes each entry of the tar to the callback as it arrives, and also copies the whole tar to the given writer.
func (s Source) read(ctx context.Context, raw io.Writer, each func(*tar.Header, io.Reader) error) error {
	ctx, stop := context.WithCancel(ctx)
	from, to := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() {
		err := s.Write(ctx, to)
		if err != nil {
			err = &sourceError{err}
		}
		_ = to.CloseWithError(err) // always nil
	})
	defer writing.Wait()
	defer stop()
	defer from.Close()
	data := io.TeeReader(bufio.NewReaderSize(from, blockSize), raw)
	err := eachEntry(tar.NewReader(data), each)
	if err == nil {
		_, err = io.Copy(io.Discard, data) // the source reports damage at its end
	}
	if failed, ok := errors.AsType[*sourceError](err); ok {
		return failed.error
	}
	return err
}

// sourceError is an error of Source.Write. It wraps nothing, so that no reader takes it for the end of the tar.
type sourceError struct{ error }

func eachEntry(in *tar.Reader, each func(*tar.Header, io.Reader) error) error {
	for {
		h, err := in.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the tar: %w", err)
		}
		if err := each(h, in); err != nil {
			return err
		}
	}
}

// offer gives an entry to targets, and its content to those that want it.
func offer(e entry, content io.Reader, block []byte, targets []*Target) (err error) {
	var to []io.Writer
	for _, t := range targets {
		t.got[e.index] = true
		w, failed := t.receiver.accept(e, t.real)
		if failed != nil {
			return failed
		}
		if w != nil {
			defer func() { err = errors.Join(err, w.Close()) }()
			to = append(to, w)
		}
	}
	if len(to) == 0 {
		return nil
	}
	_, err = io.CopyBuffer(io.MultiWriter(to...), content, block)
	return err
}

// complete gives a target the selected entries that Receive has not delivered. It reads the tar again only if the selection was reached
// through a symbolic link, has a hard link to a large file outside the selection, or goes to a second stream target.
func (s *Selection) complete(ctx context.Context, t *Target) error {
	t.real = s.Path
	block, targets := make([]byte, blockSize), []*Target{t}
	missing := make(map[int][]entry) // by the index of the entry that has their content
	for _, e := range s.entries {
		switch {
		case t.got[e.index]:
		case e.content.size > 0 && !e.content.held:
			missing[e.content.index] = append(missing[e.content.index], e)
		default:
			if err := offer(e, bytes.NewReader(e.content.data), block, targets); err != nil {
				return err
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if s.archive.source.Size == Unknown {
		return fmt.Errorf("%q is a link to a file that was not asked for", missing[slices.Min(slices.Collect(maps.Keys(missing)))][0].Name)
	}
	index := -1
	return s.archive.source.read(ctx, io.Discard, func(_ *tar.Header, content io.Reader) error {
		index++
		for _, e := range missing[index] { // only the first of them needs the content
			if err := offer(e, content, block, targets); err != nil {
				return err
			}
		}
		return nil
	})
}
