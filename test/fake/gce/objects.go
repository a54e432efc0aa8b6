package gce

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// upload is a resumable upload: https://cloud.google.com/storage/docs/performing-resumable-uploads
type upload struct {
	bucket  string
	body    map[string]any
	content []byte
	call    *call // the first request, with its conditions
}

// listObjects serves a list of objects, with prefix and delimiter. Objects and prefixes both count
// against the size of a page: https://cloud.google.com/storage/docs/json_api/v1/objects/list
func (s *Server) listObjects(c *call, b *bucket) (any, *apiError) {
	prefix, delimiter := c.query.Get("prefix"), c.query.Get("delimiter")
	size := 1000
	if wanted, _ := strconv.Atoi(c.query.Get("maxResults")); wanted > 0 {
		size = min(size, wanted)
	}
	var items, prefixes []any
	last, next := c.query.Get("pageToken"), ""
	for _, name := range slices.Sorted(maps.Keys(b.objects)) {
		rest, is := strings.CutPrefix(name, prefix)
		folder, _, below := strings.Cut(rest, delimiter)
		if below = below && delimiter != ""; below {
			name = prefix + folder + delimiter
		}
		if !is || name <= last {
			continue
		}
		if len(items)+len(prefixes) == size {
			next = last
			break
		}
		if last = name; below {
			prefixes = append(prefixes, name)
		} else {
			items = append(items, b.objects[name].body)
		}
	}
	result := listOf("storage#objects", items)
	if prefixes != nil {
		result["prefixes"] = prefixes
	}
	if next != "" {
		result["nextPageToken"] = next
	}
	return result, nil
}

// objectCall serves one object.
func (s *Server) objectCall(c *call, b *bucket) (any, *apiError) {
	name := c.vars["object"]
	o := b.objects[name]
	if o == nil {
		return nil, failf(http.StatusNotFound, "notFound", "No such object: %s/%s", c.vars["bucket"], name)
	}
	if fault := checkGeneration(c, o); fault != nil {
		return nil, fault
	}
	switch c.method.ID {
	case "storage.objects.get":
		if c.query.Get("alt") == "media" {
			return sendObject(c, o), nil
		}
		return o.body, nil
	case "storage.objects.delete":
		delete(b.objects, name)
		return nil, nil
	}
	return nil, notImplemented(c)
}

func sendObject(c *call, o *object) func(http.ResponseWriter) {
	content, kind := o.content, fmt.Sprint(o.body["contentType"])
	generation := fmt.Sprint(o.body["generation"])
	hash := fmt.Sprintf("crc32c=%s,md5=%s", o.body["crc32c"], o.body["md5Hash"])
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", kind)
		w.Header().Set("X-Goog-Generation", generation)
		w.Header().Set("X-Goog-Hash", hash)
		http.ServeContent(w, c.Request, "", time.Time{}, bytes.NewReader(content))
	}
}

// checkGeneration checks the conditions of a request. The object is nil if there is none.
func checkGeneration(c *call, o *object) *apiError {
	current := "0"
	if o != nil {
		current = fmt.Sprint(o.body["generation"])
	}
	match, not := c.query.Get("ifGenerationMatch"), c.query.Get("ifGenerationNotMatch")
	if match != "" && match != current || not != "" && not == current {
		return conditionNotMet("At least one of the pre-conditions you specified did not hold.")
	}
	return nil
}

// insertObject serves uploads of all three types.
func (s *Server) insertObject(c *call, b *bucket) (any, *apiError) {
	switch kind := c.query.Get("uploadType"); kind {
	case "media":
		s.mu.Unlock()
		content, err := io.ReadAll(c.Body)
		s.mu.Lock()
		if err != nil {
			return nil, failf(http.StatusBadRequest, "badRequest", "Read the content: %v", err)
		}
		return s.store(c, b, map[string]any{"contentType": c.Header.Get("Content-Type")}, content)
	case "multipart":
		s.mu.Unlock()
		body, content, err := readMultipart(c)
		s.mu.Lock()
		if err != nil {
			return nil, failf(http.StatusBadRequest, "badRequest", "Read the content: %v", err)
		}
		return s.store(c, b, body, content)
	case "resumable":
		return s.resumable(c)
	default:
		return nil, failf(http.StatusBadRequest, "required", "Upload requests must have an uploadType, not %q", kind)
	}
}

// readMultipart reads the description and the content of an object.
func readMultipart(c *call) (map[string]any, []byte, error) {
	_, parameters, err := mime.ParseMediaType(c.Header.Get("Content-Type"))
	if err != nil {
		return nil, nil, err
	}
	parts := multipart.NewReader(c.Body, parameters["boundary"])
	first, err := parts.NextPart()
	if err != nil {
		return nil, nil, err
	}
	text, err := io.ReadAll(first)
	if err != nil {
		return nil, nil, err
	}
	d, _ := documents["storage"]()
	if fault := c.readBody(d, text); fault != nil {
		return nil, nil, errors.New(fault.Message)
	}
	second, err := parts.NextPart()
	if err != nil {
		return nil, nil, err
	}
	setDefaults(c.body, map[string]any{"contentType": second.Header.Get("Content-Type")})
	content, err := io.ReadAll(second)
	return c.body, content, err
}

// store makes a new generation of an object.
func (s *Server) store(c *call, b *bucket, body map[string]any, content []byte) (any, *apiError) {
	name := c.query.Get("name")
	if name == "" {
		name, _ = body["name"].(string)
	}
	if name == "" {
		return nil, failf(http.StatusBadRequest, "required", "Required parameter: name")
	}
	bucket := c.vars["bucket"]
	// To replace an object needs the permission to delete it. Google does not document whether that
	// or a condition is checked first, so the fake gives the answer that tells a client less.
	if b.objects[name] != nil {
		if fault := s.require("storage", c, need{permission: "storage.objects.delete", policies: []string{"b/" + bucket}}); fault != nil {
			return nil, fault
		}
	}
	if fault := checkGeneration(c, b.objects[name]); fault != nil {
		return nil, fault
	}
	sum := md5.Sum(content)
	crc := binary.BigEndian.AppendUint32(nil, crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli)))
	generation := fmt.Sprint(1700000000000000 + s.number())
	stored := maps.Clone(body)
	maps.Copy(stored, map[string]any{
		"kind": "storage#object", "id": bucket + "/" + name + "/" + generation, "name": name, "bucket": bucket,
		"selfLink":   "https://www.googleapis.com/storage/v1/b/" + bucket + "/o/" + strings.ReplaceAll(name, "/", "%2F"),
		"generation": generation, "metageneration": "1", "size": fmt.Sprint(len(content)),
		"md5Hash": base64.StdEncoding.EncodeToString(sum[:]), "crc32c": base64.StdEncoding.EncodeToString(crc),
		"timeCreated": timestamp(), "updated": timestamp(), "storageClass": "STANDARD",
	})
	b.objects[name] = &object{body: stored, content: content, creator: c.member}
	return stored, nil
}

// resumable serves the requests of a resumable upload: the first one names the object, the
// others carry its content.
func (s *Server) resumable(c *call) (any, *apiError) {
	id := c.URL.Query().Get("upload_id")
	if id != "" {
		return s.continueUpload(c, id)
	}
	s.mu.Unlock()
	text, err := io.ReadAll(c.Body)
	s.mu.Lock()
	if err != nil {
		return nil, failf(http.StatusBadRequest, "badRequest", "Read the request: %v", err)
	}
	d, _ := documents["storage"]()
	if fault := c.readBody(d, text); fault != nil {
		return nil, fault
	}
	setDefaults(c.body, map[string]any{"contentType": c.Header.Get("X-Upload-Content-Type")})
	id = fmt.Sprint("upload-", s.number())
	s.uploads[id] = &upload{bucket: c.vars["bucket"], body: c.body, call: c}
	location := fmt.Sprintf("http://%s%s?uploadType=resumable&upload_id=%s", c.Host, c.URL.EscapedPath(), id)
	return func(w http.ResponseWriter) {
		w.Header().Set("Location", location)
		w.Header().Set("X-GUploader-UploadID", id)
		w.WriteHeader(http.StatusOK)
	}, nil
}

// continueUpload takes the next part of the content. Its place is in the header
// Content-Range: "bytes 0-262143/*", or "bytes */SIZE" for a question.
func (s *Server) continueUpload(c *call, id string) (any, *apiError) {
	u := s.uploads[id]
	if u == nil {
		return nil, failf(http.StatusNotFound, "notFound", "The upload %s does not exist", id)
	}
	s.mu.Unlock()
	part, err := io.ReadAll(c.Body)
	s.mu.Lock()
	if err != nil {
		return nil, failf(http.StatusBadRequest, "badRequest", "Read the content: %v", err)
	}
	place, total, _ := strings.Cut(strings.TrimPrefix(c.Header.Get("Content-Range"), "bytes "), "/")
	if place != "*" && place != "" {
		from, _, _ := strings.Cut(place, "-")
		if start, err := strconv.Atoi(from); err != nil || start != len(u.content) {
			return nil, failf(http.StatusServiceUnavailable, "backendError", "The upload has %d bytes, but the part starts at %s", len(u.content), from)
		}
	}
	u.content = append(u.content, part...)
	if size, err := strconv.Atoi(total); c.Header.Get("Content-Range") != "" && (err != nil || size > len(u.content)) {
		return incomplete(len(u.content)), nil
	}
	delete(s.uploads, id)
	b := s.buckets[u.bucket]
	if b == nil {
		return nil, failf(http.StatusNotFound, "notFound", "The specified bucket does not exist.")
	}
	return s.store(u.call, b, u.body, u.content)
}

// incomplete asks for the rest of an upload. Google uses the status 308, and 200 with a
// header for clients that ask for that, as the Go library does.
func incomplete(have int) func(http.ResponseWriter) {
	return func(w http.ResponseWriter) {
		if have > 0 {
			w.Header().Set("Range", fmt.Sprintf("bytes=0-%d", have-1))
		}
		w.Header().Set("X-Http-Status-Code-Override", "308")
		w.WriteHeader(http.StatusOK)
	}
}
