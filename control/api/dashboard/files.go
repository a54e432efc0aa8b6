package dashboard

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"

	"ecs/control/api/dashboard/terminal"
	"ecs/proto/api"
)

const (
	// maxEntries is how many entries of a task's archive are read for its page.
	maxEntries = 200
	// readAhead is how many bytes of the archive are fetched at once. It is the size of the blocks that
	// agents and the object store read anyway to verify their checksums.
	readAhead = 32 << 10
)

// fileList is the regular files among the results of a task.
type fileList struct {
	Files []file
	More  bool // the archive has further entries
	err   error
}

// Fault says why the list is incomplete, or returns "".
func (l fileList) Fault() string {
	if l.err == nil {
		return ""
	}
	return whyUnreadable(l.err)
}

type file struct {
	Name   string
	Bytes  int64
	offset int64 // where the file's content begins in the archive
}

// listFiles lists the files in a task's archive, up to the number given by most. It reads the tar headers and skips the
// content between them. o may be nil.
func listFiles(ctx context.Context, t *request, o *api.Outputs, most int) (list fileList) {
	if o == nil || o.Lost != "" {
		return list
	}
	archive := io.NewSectionReader(&remoteFile{fetch: func(from int64, w io.Writer) error {
		return t.v.Read(ctx, t.subject("tasks")+"/outputs", from, readAhead, w)
	}}, 0, o.Bytes)
	entries := tar.NewReader(archive)
	for read := 0; ; read++ {
		h, err := entries.Next()
		switch {
		case errors.Is(err, io.EOF):
			return list
		case err != nil:
			list.err = err
			return list
		case read == maxEntries || len(list.Files) == most:
			list.More = true
			return list
		case h.Typeflag == tar.TypeReg:
			offset, _ := archive.Seek(0, io.SeekCurrent) // can't fail, because it only asks for the position
			list.Files = append(list.Files, file{terminal.Plain(h.Name), h.Size, offset})
		}
	}
}

// remoteFile reads a file in pieces, and remembers the last one.
type remoteFile struct {
	fetch func(from int64, w io.Writer) error
	from  int64
	piece bytes.Buffer
}

// ReadAt implements io.ReaderAt for ranges within the file, but is not safe for concurrent use.
func (f *remoteFile) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		at := offset + int64(n)
		if at < f.from || at >= f.from+int64(f.piece.Len()) {
			f.from = at
			f.piece.Reset()
			if err := f.fetch(at, &f.piece); err != nil || f.piece.Len() == 0 {
				return n, cmp.Or(err, io.ErrUnexpectedEOF)
			}
		}
		n += copy(p[n:], f.piece.Bytes()[at-f.from:])
	}
	return n, nil
}

// download makes the browser save what send writes. The content comes from a task's program, so the browser must never
// render it as a page of this site, or save it as a hidden file.
func download(t *request, name string, send func() error) error {
	header := t.w.Header()
	name = cmp.Or(strings.TrimLeft(path.Base(strings.ReplaceAll(name, `\`, "_")), "./"), "file")
	header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	header.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	err := send()
	if err != nil { // an error page follows
		header.Del("Content-Disposition")
		header.Set("Content-Security-Policy", policy)
	}
	return err
}

func downloadStream(t *request) error {
	stream := cmp.Or(t.r.URL.Query().Get("stream"), api.Stdout)
	name, query := t.id+"."+stream, url.Values{"stream": {stream}}
	if attempt := t.r.URL.Query().Get("attempt"); attempt != "" {
		name = t.id + "." + attempt + "." + stream
		query.Set("attempt", attempt)
	}
	return download(t, name, func() error { return t.v.Pass(t.subject("tasks") + "/output?" + query.Encode()) })
}

func downloadArchive(t *request) error {
	return download(t, t.id+".tar", func() error { return t.v.Pass(t.subject("tasks") + "/outputs") })
}

// downloadFile sends one file of the list on a task's page.
func downloadFile(t *request) error {
	var task api.Task
	if err := t.v.Ask(t.subject("tasks")+"?max_inline=0", &task); err != nil {
		return err
	}
	i, err := strconv.Atoi(t.r.URL.Query().Get("number"))
	list := listFiles(t.r.Context(), t, task.Outputs, i+1)
	if err != nil || i < 0 || i >= len(list.Files) {
		return cmp.Or(list.err, notFound("the task has no such file"))
	}
	f := list.Files[i]
	return download(t, f.Name, func() error {
		t.w.Header().Set("Content-Type", "application/octet-stream")
		t.w.Header().Set("Content-Length", strconv.FormatInt(f.Bytes, 10))
		if f.Bytes == 0 {
			return nil
		}
		err := t.v.Read(t.r.Context(), t.subject("tasks")+"/outputs", f.offset, f.Bytes, t.w)
		if _, refused := errors.AsType[*api.Problem](err); err != nil && !refused {
			panic(http.ErrAbortHandler) // a part of the file may have been sent
		}
		return err
	})
}
