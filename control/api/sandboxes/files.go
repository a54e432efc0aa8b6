package sandboxes

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/sandbox"
	"ecs/internal/task"
)

const (
	maxFilePath = 4095 // the kernel's limit
	maxDepth    = 1000
)

// placeOf parses the query of a file call, and notes the file for the audit record.
func placeOf(r *route.Request) (sandbox.Place, error) {
	at := sandbox.Place{Path: r.Query.Get("path"), User: r.Query.Get("user")}
	switch {
	case at.Path == "":
		return at, route.BadParameter("path", "is missing")
	case len(at.Path) > maxFilePath || !utf8.ValidString(at.Path) || strings.Contains(at.Path, "\x00"):
		return at, route.BadParameter("path", fmt.Sprintf("must be at most %d bytes of UTF-8 without NUL", maxFilePath))
	case !codec.ValidUser(at.User):
		return at, route.BadParameter("user", `must be a user name or id, such as "nobody", "1000" or "1000:1000"`)
	}
	r.Details = []slog.Attr{slog.String("file", at.Path), slog.String("user", at.User)}
	return at, nil
}

// read serves GET /v2/tasks/{id}/file.
func (h *Resource) read(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	content, _, err := box.ReadFile(r.Context(), at)
	if err != nil {
		return err
	}
	return download(w, content)
}

// pack serves GET /v2/tasks/{id}/archive.
func (h *Resource) pack(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	follow, err := r.Bool("follow")
	if err != nil {
		return err
	}
	tar, _, err := box.Pack(r.Context(), at, follow)
	if err != nil {
		return err
	}
	return download(w, tar)
}

// download answers with bytes of a task in a way that no browser interprets, and closes content. It
// sends no Content-Length, because a file may change while it is read.
func download(w http.ResponseWriter, content io.ReadCloser) error {
	defer content.Close()
	from := bufio.NewReaderSize(content, sandbox.MaxPiece)
	if _, err := from.Peek(1); err != nil && err != io.EOF {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", "attachment")
	w.WriteHeader(http.StatusOK)
	if _, err := from.WriteTo(w); err != nil {
		// Flush the response header. Without it, clients would assume that their request had not arrived.
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler) // a partial download must not look complete
	}
	return nil
}

// write serves PUT /v2/tasks/{id}/file.
func (h *Resource) write(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	var mode uint64
	if r.Query.Has("mode") {
		if mode, err = strconv.ParseUint(r.Query.Get("mode"), 8, 32); err != nil || mode == 0 || mode > task.MaxFileMode {
			return route.BadParameter("mode", `must be permission bits in octal from "0001" to "0777", such as "0644"`)
		}
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	entry, err := box.WriteFile(r.Context(), at, fs.FileMode(mode), body)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, codec.RenderEntry(entry))
}

// unpack serves PUT /v2/tasks/{id}/archive.
func (h *Resource) unpack(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	return route.NoContent(w, box.Unpack(r.Context(), at, body))
}

// remove serves DELETE /v2/tasks/{id}/file.
func (h *Resource) remove(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	return route.NoContent(w, box.Remove(r.Context(), at))
}

// stat serves GET /v2/tasks/{id}/stat.
func (h *Resource) stat(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	entry, err := box.Stat(ctx, at)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, codec.RenderEntry(entry))
}

// directory serves GET /v2/tasks/{id}/directory.
func (h *Resource) directory(w http.ResponseWriter, r *route.Request, box container) error {
	at, err := placeOf(r)
	if err != nil {
		return err
	}
	depth := 1
	if r.Query.Has("depth") {
		if depth, err = strconv.Atoi(r.Query.Get("depth")); err != nil || depth < 1 || depth > maxDepth {
			return route.BadParameter("depth", fmt.Sprintf("must be a number between 1 and %d", maxDepth))
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	list := newJSONList(h.Memory, r, "entries")
	defer list.memory.release()
	if err := box.ReadDir(ctx, at, depth, func(e sandbox.Entry) error { return list.add(codec.RenderEntry(e)) }); err != nil {
		return err
	}
	return list.write(w)
}
