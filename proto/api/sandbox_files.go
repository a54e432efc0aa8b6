package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// As returns a Sandbox whose file calls have the rights of another user than the task's: a name or
// a uid, optionally with ":group". Commands name their user in ExecRequest.
func (s *Sandbox) As(user string) *Sandbox {
	other := *s
	other.user = user
	return &other
}

// place returns the query that names a file.
func (s *Sandbox) place(path string) url.Values {
	query := url.Values{"path": {path}}
	if s.user != "" {
		query.Set("user", s.user)
	}
	return query
}

// ReadFile reads a regular file. As in all file calls, the path may be relative to the task's
// working directory, or begin with "~" for the user's home. The caller closes the reader, which
// returns io.EOF only after the whole file.
func (s *Sandbox) ReadFile(ctx context.Context, path string) (io.ReadCloser, error) {
	return s.download(ctx, "/file", s.place(path))
}

// Pack is like ReadFile for a tar of a file or directory, whose names begin with the last element of
// the path. follow says whether a link at the path itself is followed. The task controls the
// tar, so check its names and links before you unpack it.
func (s *Sandbox) Pack(ctx context.Context, path string, follow bool) (io.ReadCloser, error) {
	query := s.place(path)
	query.Set("follow", strconv.FormatBool(follow))
	return s.download(ctx, "/archive", query)
}

func (s *Sandbox) download(ctx context.Context, path string, query url.Values) (io.ReadCloser, error) {
	resp, err := s.do(ctx, call{method: http.MethodGet, path: path, query: query})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// slowestUpload is how many bytes a second WriteFile must be able to send.
const slowestUpload = 16 << 10

// WriteFile creates or overwrites a file, and creates the directories above it.
func (s *Sandbox) WriteFile(ctx context.Context, path string, content []byte) error {
	return s.send(ctx, call{method: http.MethodPut, path: "/file", query: s.place(path), header: rawBody(), body: content,
		wait: time.Duration(len(content)/slowestUpload) * time.Second})
}

// Remove removes a file, or a directory with everything in it. A missing path is no error.
func (s *Sandbox) Remove(ctx context.Context, path string) error {
	return s.send(ctx, call{method: http.MethodDelete, path: "/file", query: s.place(path), wait: MaxWait})
}

// Stat describes a file. If there is none, the error has the code CodeNoPath.
func (s *Sandbox) Stat(ctx context.Context, path string) (*FileEntry, error) {
	return fetchOrNil[FileEntry](ctx, s, call{method: http.MethodGet, path: "/stat", query: s.place(path)})
}

// ReadDir returns what is in a directory, in the order of the names.
func (s *Sandbox) ReadDir(ctx context.Context, path string) ([]FileEntry, error) {
	list, err := fetch[FileList](ctx, s, call{method: http.MethodGet, path: "/directory", query: s.place(path)})
	return list.Entries, err
}

// Unpack creates the files, directories and links of a tar below dir, which it creates if it is
// missing. write writes the tar. It is called again if the tar has to be sent again, for example
// through another control node.
func (s *Sandbox) Unpack(ctx context.Context, dir string, write func(io.Writer) error) error {
	target := taskPath(s.id) + "/archive?" + s.place(dir).Encode()
	var own *writeError
	err := s.onceStarted(ctx, func() error {
		return s.client.repeat(ctx, s.client.timeout, func(endpoint string) error {
			_, header, err := s.client.sendFiles(ctx, endpoint+target, tarType, write)
			if err == nil {
				s.client.warnings.note(s.id, header.Get(HeaderWarning))
			}
			if errors.As(err, &own) {
				return nil // another endpoint cannot help
			}
			return err
		})
	})
	if own != nil {
		return fmt.Errorf("send files to task %s: %w", s.id, own.error)
	}
	return err
}
