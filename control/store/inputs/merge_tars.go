package inputs

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	tarBlock = 512
	// gzipStart is gzip's magic number and its only method.
	gzipStart = "\x1f\x8b\x08"
)

// joined reads several tars as one, because an attempt takes only one. An entry replaces an earlier one with the same
// path when it is unpacked. Each tar may be compressed with gzip, or have no bytes at all. The errors are those of the
// store or of ctx, or a *task.Error for a tar that is not valid.
type joined struct {
	ctx     context.Context
	rest    []io.Reader      // the tars that have not been begun
	plain   io.LimitedReader // the current tar; the limit is for all of them together
	in      *tar.Reader      // nil: between two tars
	head    bytes.Buffer     // headers and padding to emit before the next file content
	content bool             // the tar reader is positioned in the content of a file
	padding int64            // how many zeros must follow that content
	entries int
	err     error // returned once the buffer head is empty
}

func join(ctx context.Context, tars ...io.Reader) io.Reader {
	return &joined{ctx: ctx, rest: tars, plain: io.LimitedReader{N: task.MaxSentBytes}}
}

// Read fills p if it can, because each piece becomes a message to an agent.
func (j *joined) Read(p []byte) (n int, err error) {
	for n < len(p) {
		var more int
		switch {
		case j.head.Len() > 0:
			more, _ = j.head.Read(p[n:]) // it is not empty
		case j.err != nil:
			return n, j.err
		case j.content:
			if more, err = j.in.Read(p[n:]); err == io.EOF {
				j.content, err = false, nil
				j.head.Write(make([]byte, j.padding))
			}
		case j.in != nil:
			err = j.nextEntry()
		case len(j.rest) > 0:
			err = j.nextTar()
		case j.entries == 0: // agents refuse a tar without entries
			err = j.begin(&tar.Header{Typeflag: tar.TypeDir, Name: "./", Mode: 0o755})
		default:
			j.head.Write(make([]byte, 2*tarBlock))
			j.err = io.EOF
		}
		n += more
		j.check(err)
	}
	return n, nil
}

// check ends the tar if a step has failed.
func (j *joined) check(err error) {
	switch {
	case j.ctx.Err() != nil:
		j.err = j.ctx.Err()
	case errors.As(err, new(unreadable)):
		j.err = err
	case j.plain.N == 0:
		j.err = badRequest("the files may have at most %s together", api.Size(task.MaxSentBytes))
	case err != nil:
		j.err = badRequest("what arrived is not a complete tar: %.200s", err)
	}
}

func (j *joined) nextTar() error {
	from := bufio.NewReader(j.rest[0])
	j.rest, j.plain.R, j.in = j.rest[1:], from, tar.NewReader(&j.plain)
	start, err := from.Peek(len(gzipStart))
	switch {
	case err == io.EOF:
		return nil
	case string(start) == gzipStart:
		var unpacked io.Reader
		unpacked, err = gzip.NewReader(from)
		j.plain.R = stoppable{j.ctx, unpacked}
	}
	return err
}

// stoppable is a reader that fails once ctx has ended. A few compressed bytes can stand for gigabytes of headers,
// which are skipped within a single step.
type stoppable struct {
	ctx  context.Context
	from io.Reader
}

func (s stoppable) Read(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	return s.from.Read(p)
}

func (j *joined) nextEntry() error {
	h, err := j.in.Next()
	switch {
	case err == io.EOF:
		j.in = nil
		_, err = io.Copy(io.Discard, &j.plain) // gzip has its checksum at the end
		return err
	case err != nil || h.Typeflag == tar.TypeXGlobalHeader:
		return err
	}
	return j.begin(h)
}

// begin writes the header of an entry, with the fields that matter in a container.
func (j *joined) begin(h *tar.Header) error {
	kept := &tar.Header{Format: tar.FormatPAX, Typeflag: h.Typeflag, Name: h.Name, Linkname: h.Linkname, Mode: h.Mode & 0o7777, ModTime: h.ModTime}
	if name, given := h.PAXRecords[api.TarNameRecord]; given {
		kept.PAXRecords = map[string]string{api.TarNameRecord: name}
	}
	if h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeGNUSparse {
		kept.Typeflag, kept.Size = tar.TypeReg, h.Size
		j.content, j.padding = true, -h.Size&(tarBlock-1)
	}
	j.entries++
	// The content does not go through the writer, which saves a copy of it.
	return tar.NewWriter(&j.head).WriteHeader(kept)
}
