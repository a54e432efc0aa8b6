package envd

import (
	"compress/gzip"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"path"
	"strings"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/internal/sandbox"
	"ecs/proto/api"
)

// maxUploaded limits the total length of the paths and metadata in one upload, in bytes, because the answer lists them all in memory.
const maxUploaded = 1 << 20

// placeOf returns the file that the query of a request names.
func placeOf(r *route.Request) sandbox.Place {
	return sandbox.Place{Path: r.Query.Get("path"), User: r.Query.Get("username")}
}

// shareIfSigned lets a page of any origin read the response to a signed URL. This is safe because cookies grant no extra access.
func shareIfSigned(w http.ResponseWriter, r *route.Request) {
	if isSigned(r) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
}

// preflight answers a CORS preflight, so that a browser may upload any content type to a signed URL. The upload checks the signature.
func preflight(w http.ResponseWriter, r *route.Request) error {
	shareIfSigned(w, r)
	w.Header().Set("Access-Control-Allow-Headers", "Content-Type, Content-Encoding")
	return route.NoContent(w, nil)
}

// markAsDownload keeps browsers from rendering a file, and from using it as a script or a stylesheet. Otherwise a signed URL could load a
// hostile file at the dashboard's origin.
func markAsDownload(header http.Header, name string) {
	header.Set("Content-Type", "application/octet-stream")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
}

func (h *Resource) download(w http.ResponseWriter, r *route.Request) error {
	shareIfSigned(w, r)
	at := placeOf(r)
	if at.Path == "" {
		return e2b.Invalid("the parameter path is missing")
	}
	client, err := h.enter(r)
	if err != nil {
		return err
	}
	content, _, err := client.ReadFile(r.Context(), client.reach(at))
	if err != nil {
		return err
	}
	defer content.Close()
	markAsDownload(w.Header(), path.Base(at.Path))
	w.WriteHeader(http.StatusOK)
	if _, err := io.Copy(w, content); err != nil {
		panic(http.ErrAbortHandler) // so that the client does not mistake a partial download for the whole file
	}
	return nil
}

// uploaded describes a file that was written.
type uploaded struct {
	Name string `json:"name"`
	Type string `json:"type"`
	Path string `json:"path"`

	Metadata map[string]string `json:"metadata,omitempty"`
}

func (h *Resource) upload(w http.ResponseWriter, r *route.Request) error {
	r.RemoveDeadline() // The sandbox may have to resume first.
	shareIfSigned(w, r)
	client, err := h.enter(r)
	if err != nil {
		return err
	}
	metadata, err := parseMetadata(r.Header)
	if err != nil {
		return err
	}
	body, err := uploadBody(r)
	if err != nil {
		return err
	}
	files, size := []uploaded{}, 0
	err = eachFile(r.Header.Get("Content-Type"), body, placeOf(r), func(at sandbox.Place, content io.Reader) error {
		if size > maxUploaded {
			return e2b.Invalid("the request has too many files; the first %d were written", len(files))
		}
		at = client.reach(at)
		e, err := client.WriteWithMetadata(r.Context(), at, metadata, sent{content})
		files = append(files, uploaded{Name: path.Base(e.Path), Type: "file", Path: e.Path, Metadata: metadata})
		size += len(e.Path) + 1 + sandbox.MetadataBytes(metadata)
		return explainIfTooOld(err, "metadata of files")
	})
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, files)
}

// uploadBody returns the body without its compression. Only the sandbox's disk limits its size.
func uploadBody(r *route.Request) (body io.Reader, err error) {
	compressed := strings.EqualFold(r.Header.Get("Content-Encoding"), "gzip")
	if compressed {
		r.Header.Del("Content-Encoding")
	}
	body, err = r.OpenBody()
	if err != nil || !compressed {
		return body, err
	}
	if body, err = gzip.NewReader(body); err != nil {
		return nil, unreadable(err)
	}
	return body, nil
}

// eachFile calls write for each file in the body of an upload. If at.Path is empty, the file name of each form part is its path.
func eachFile(contentType string, body io.Reader, at sandbox.Place, write func(sandbox.Place, io.Reader) error) error {
	kind, params, _ := mime.ParseMediaType(contentType)
	switch {
	case kind == "application/octet-stream" && at.Path == "":
		return e2b.Invalid("the parameter path is missing")
	case kind == "application/octet-stream":
		return write(at, body)
	case kind != "multipart/form-data":
		return e2b.Invalid("the Content-Type must be multipart/form-data or application/octet-stream")
	}
	for form, first := multipart.NewReader(body, params["boundary"]), true; ; first = false {
		part, err := form.NextRawPart()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return unreadable(err)
		}
		name, isFile := fileName(part.Header.Get("Content-Disposition"), params["boundary"])
		to := at
		if at.Path == "" {
			to.Path = name
		}
		switch {
		case !isFile || to.Path == "":
			return e2b.Invalid("each part of the form must have the name file, and a path as its file name")
		case at.Path != "" && !first:
			return e2b.Invalid("a form with several files must not have the parameter path")
		}
		if err := write(to, part); err != nil {
			return err
		}
	}
}

// sent wraps the body of an upload. It reports read errors as the client's fault, and not as failures of the sandbox.
type sent struct{ from io.Reader }

// Read implements io.Reader.
func (s sent) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	if err != nil && err != io.EOF {
		err = unreadable(err)
	}
	return n, err
}

func unreadable(err error) error {
	if refusal, ok := errors.AsType[*api.Problem](err); ok {
		return e2b.Invalid("%s", refusal.Detail)
	}
	return e2b.Invalid("the body cannot be read: %v", err)
}
