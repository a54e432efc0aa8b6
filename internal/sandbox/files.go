package sandbox

import (
	"context"
	"errors"
	"io"
	"io/fs"
)

func entryOf(r Reply, err error) (Entry, error) {
	if err != nil {
		return Entry{}, err
	}
	if r.Entry == nil {
		return Entry{}, errProtocol
	}
	return *r.Entry, nil
}

// Stat describes a file.
func (c Client) Stat(ctx context.Context, at Place) (Entry, error) {
	return entryOf(c.call(ctx, Request{Op: OpStat, Place: at}))
}

// ReadDir calls see for what is in a directory, down to a depth of at least 1, in the order of the
// paths. It follows a link at the directory's own path, but none below it. More than MaxEntries are Invalid.
func (c Client) ReadDir(ctx context.Context, at Place, depth int, see func(Entry) error) error {
	return list(ctx, c, Request{Op: OpReadDir, Place: at, Depth: depth}, MaxEntries, func(r Reply) *Entry { return r.Entry }, see)
}

// MakeDir creates a directory and those above it. The refusal is Exists if the directory is there already.
func (c Client) MakeDir(ctx context.Context, at Place) (Entry, error) {
	return entryOf(c.call(ctx, Request{Op: OpMakeDir, Place: at}))
}

// Move renames a file or directory, and creates the directories above its new path.
func (c Client) Move(ctx context.Context, from Place, to string) (Entry, error) {
	return entryOf(c.call(ctx, Request{Op: OpMove, Place: from, To: to}))
}

// Remove removes a file, or a directory with everything in it. A missing path is no error.
func (c Client) Remove(ctx context.Context, at Place) error {
	s, _, err := c.begin(ctx, Request{Op: OpRemove, Place: at})
	if err != nil {
		return err
	}
	defer s.Close()
	_, err = s.reply()
	return s.explain(err)
}

// ReadFile reads a regular file, following links. The caller closes the reader, which returns
// io.EOF only if it has returned the whole file.
func (c Client) ReadFile(ctx context.Context, at Place) (io.ReadCloser, Entry, error) {
	return c.download(ctx, Request{Op: OpRead, Place: at})
}

// Pack is like ReadFile for a tar of a file or directory, whose names begin with the last element
// of the path. follow says whether a link at the path itself is followed; links below it never are.
func (c Client) Pack(ctx context.Context, at Place, follow bool) (io.ReadCloser, Entry, error) {
	return c.download(ctx, Request{Op: OpPack, Place: at, Follow: follow})
}

func (c Client) download(ctx context.Context, q Request) (io.ReadCloser, Entry, error) {
	s, first, err := c.begin(ctx, q)
	if err != nil {
		return nil, Entry{}, err
	}
	if first.Entry == nil {
		return nil, Entry{}, errors.Join(errProtocol, s.Close())
	}
	return s, *first.Entry, nil
}

// WriteFile creates or overwrites a regular file, following links, and creates the directories above
// it. With mode 0 a new file gets 0644, and an existing one keeps its mode.
func (c Client) WriteFile(ctx context.Context, at Place, mode fs.FileMode, content io.Reader) (Entry, error) {
	return entryOf(c.upload(ctx, Request{Op: OpWrite, Place: at, Mode: mode}, content))
}

// Unpack creates the files, directories and links of a tar below a directory, which it creates if it
// is missing. They keep their modes and times, and belong to the user.
func (c Client) Unpack(ctx context.Context, at Place, tar io.Reader) error {
	_, err := c.upload(ctx, Request{Op: OpUnpack, Place: at}, tar)
	return err
}
