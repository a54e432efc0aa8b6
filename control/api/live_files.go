package api

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"ecs/control/api/limit"
	"ecs/control/codec"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

// fileHandler reads and writes the files of running tasks.
type fileHandler struct {
	budget *limit.Budget
}

const (
	maxFilePath = 4095 // the kernel's limit
	maxDepth    = 1000
	// maxListBytes limits the JSON of a list that a helper has sent.
	maxListBytes = 32 << 20
)

// placeOf parses the query of a file call, which may also have the other parameters. It notes the
// file for the audit record.
func placeOf(r *http.Request, others ...string) (sandbox.Place, url.Values, error) {
	q, err := query(r, append(others, "path", "user"))
	if err != nil {
		return sandbox.Place{}, nil, err
	}
	at := sandbox.Place{Path: q.Get("path"), User: q.Get("user")}
	switch {
	case at.Path == "":
		return at, nil, badParameter("path", "is missing")
	case len(at.Path) > maxFilePath || !utf8.ValidString(at.Path) || strings.Contains(at.Path, "\x00"):
		return at, nil, badParameter("path", fmt.Sprintf("must be at most %d bytes of UTF-8 without NUL", maxFilePath))
	case !codec.ValidUser(at.User):
		return at, nil, badParameter("user", `must be a user name or id, such as "nobody", "1000" or "1000:1000"`)
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("file", at.Path), slog.String("user", at.User)}
	return at, q, nil
}

// read serves GET /v2/tasks/{id}/file.
func (h *fileHandler) read(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, _, err := placeOf(r)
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
func (h *fileHandler) pack(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, q, err := placeOf(r, "follow")
	if err != nil {
		return err
	}
	follow, err := boolOf(q, "follow")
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
		// Clients take a connection that ends before the header for one on which nothing was sent.
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler) // a part must not look like the whole
	}
	return nil
}

// write serves PUT /v2/tasks/{id}/file.
func (h *fileHandler) write(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, q, err := placeOf(r, "mode")
	if err != nil {
		return err
	}
	var mode uint64
	if q.Has("mode") {
		if mode, err = strconv.ParseUint(q.Get("mode"), 8, 32); err != nil || mode == 0 || mode > task.MaxFileMode {
			return badParameter("mode", `must be permission bits in octal from "0001" to "0777", such as "0644"`)
		}
	}
	var entry sandbox.Entry
	err = upload(w, r, func(body io.Reader) (err error) {
		entry, err = box.WriteFile(r.Context(), at, fs.FileMode(mode), body)
		return err
	})
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, codec.RenderEntry(entry))
}

// unpack serves PUT /v2/tasks/{id}/archive.
func (h *fileHandler) unpack(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, _, err := placeOf(r)
	if err != nil {
		return err
	}
	return noContent(w, upload(w, r, func(tar io.Reader) error { return box.Unpack(r.Context(), at, tar) }))
}

// remove serves DELETE /v2/tasks/{id}/file.
func (h *fileHandler) remove(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, _, err := placeOf(r)
	if err != nil {
		return err
	}
	return noContent(w, box.Remove(r.Context(), at))
}

// stat serves GET /v2/tasks/{id}/stat.
func (h *fileHandler) stat(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, _, err := placeOf(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	entry, err := box.Stat(ctx, at)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, codec.RenderEntry(entry))
}

// directory serves GET /v2/tasks/{id}/directory.
func (h *fileHandler) directory(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	at, q, err := placeOf(r, "depth")
	if err != nil {
		return err
	}
	depth := 1
	if q.Has("depth") {
		if depth, err = strconv.Atoi(q.Get("depth")); err != nil || depth < 1 || depth > maxDepth {
			return badParameter("depth", fmt.Sprintf("must be a number between 1 and %d", maxDepth))
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	list := newJSONList(h.budget, r, "entries")
	defer list.memory.release()
	if err := box.ReadDir(ctx, at, depth, func(e sandbox.Entry) error { return list.add(codec.RenderEntry(e)) }); err != nil {
		return err
	}
	return list.write(w)
}

// jsonList builds an answer whose only member is a list that comes from a helper.
type jsonList struct {
	memory answerMemory
	text   []byte
}

func newJSONList(budget *limit.Budget, r *http.Request, member string) *jsonList {
	return &jsonList{memory: answerMemory{budget: budget, owner: exchangeOf(r).owner, instead: "try again"}, text: []byte(`{"` + member + `":[`)}
}

func (l *jsonList) add(element any) error {
	text, err := json.Marshal(element)
	if err != nil {
		return err
	}
	if most := min(maxListBytes, l.memory.budget.Most()/2); int64(len(l.text)+len(text)) > most {
		return refusal(api.CodeBadRequest, fmt.Sprintf("the list has more than %s; ask for a part of it", api.Size(most)))
	}
	if l.memory.size > 0 {
		l.text = append(l.text, ',')
	}
	l.text = append(l.text, text...)
	return l.memory.grow(len(text) + 1)
}

func (l *jsonList) write(w http.ResponseWriter) error {
	l.text = append(l.text, "]}\n"...)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(l.text)))
	w.WriteHeader(http.StatusOK)
	_, _ = w.Write(l.text) // an error means that the client has disconnected
	return nil
}
