package api

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/limit"
	"ecs/control/codec/strictjson"
	"ecs/proto/api"
)

// query returns the query parameters. It returns an error for unknown ones, so that a
// misspelt ?wait is not ignored, and for repeated ones, except for those in many.
func query(r *http.Request, known []string, many ...string) (url.Values, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, refusal(api.CodeBadRequest, "the query string cannot be read: "+err.Error())
	}
	var p *api.Problem
	for name, all := range values {
		var detail string
		switch {
		case slices.Contains(many, name):
		case !slices.Contains(known, name):
			detail = "is not a query parameter of this request"
		case len(all) > 1:
			detail = "is set more than once"
		}
		if detail == "" {
			continue
		}
		if p == nil {
			p = badParameter(name, detail)
		} else {
			p.Errors = append(p.Errors, api.Fault{Parameter: name, Detail: detail})
		}
	}
	if p != nil {
		return nil, p
	}
	return values, nil
}

// noQuery wraps a handler that has no query parameters, and refuses requests with one.
func noQuery(next handle) handle {
	return func(w http.ResponseWriter, r *http.Request) error {
		if _, err := query(r, nil); err != nil {
			return err
		}
		return next(w, r)
	}
}

// boolOf parses a query parameter that is true or false. If it is absent, it is false.
func boolOf(q url.Values, name string) (bool, error) {
	text := q.Get(name)
	if text != "" && text != "true" && text != "false" {
		return false, badParameter(name, "must be true or false")
	}
	return text == "true", nil
}

// limitOf parses ?limit, the maximum length of a list.
func limitOf(q url.Values, otherwise, most int) (int, error) {
	text := q.Get("limit")
	if text == "" {
		return otherwise, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, badParameter("limit", fmt.Sprintf("must be a number between 1 and %d", most))
	}
	return n, nil
}

// wantsAllOutput reports whether the client asks for all output of its task, see api.HeaderAttached.
func wantsAllOutput(r *http.Request) bool { return r.Header.Get(api.HeaderAttached) == "true" }

const (
	// Every body may take bodyGrace, and one more second for each bodyRate bytes
	// received, but at most readTimeout. Without this, a client that sends one byte a
	// second could occupy its share of concurrent requests for the whole readTimeout.
	bodyGrace = 10 * time.Second
	bodyRate  = 1 << 10

	// A request that is refused because of its headers may have a body. Many clients send
	// the whole body before they read the answer, so the server reads and discards up to
	// maxDiscarded bytes of it for up to discardTimeout. Then the client gets the answer
	// and keeps its connection. At most maxDiscards bodies are read in this way at the
	// same time, and maxDiscardsPerAddress from one address, because clients could start
	// bodies that never end.
	discardTimeout        = time.Second
	maxDiscarded          = 256 << 10
	maxDiscards           = 64
	maxDiscardsPerAddress = 4
)

// readBody reads a body of at most limit bytes. Afterwards the request has no read
// deadline, so that its handler may take longer.
func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	in, err := openBody(w, r, limit, readTimeout)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(in)
	if err != nil {
		return nil, err
	}
	return inUTF8(body)
}

// openBody returns a reader of a body that may have limit bytes and take the time within. Its
// errors are refusals.
func openBody(w http.ResponseWriter, r *http.Request, limit int64, within time.Duration) (io.Reader, error) {
	if e := r.Header.Get("Content-Encoding"); e != "" && !strings.EqualFold(e, "identity") {
		return nil, refusal(api.CodeMediaType, "send the body without Content-Encoding")
	}
	if r.ContentLength > limit {
		return nil, bodyTooLarge(limit)
	}
	s := &bodyReader{from: http.MaxBytesReader(w, r.Body, limit), control: http.NewResponseController(w), began: time.Now(), within: within}
	s.extend()
	return s, nil
}

func bodyTooLarge(limit int64) error {
	return refusal(api.CodeTooLarge, fmt.Sprintf("the body may have at most %s", api.Size(limit)))
}

// inUTF8 removes the byte-order mark that editors and shells of Windows write. JSON between
// systems must be UTF-8 (RFC 8259, section 8.1), so UTF-16 is refused with its name.
func inUTF8(body []byte) ([]byte, error) {
	if bytes.HasPrefix(body, []byte{0xff, 0xfe}) || bytes.HasPrefix(body, []byte{0xfe, 0xff}) {
		return nil, refusal(api.CodeBadRequest, "the body is encoded in UTF-16: send it in UTF-8 (in PowerShell: Out-File -Encoding utf8)")
	}
	return bytes.TrimPrefix(body, []byte("\ufeff")), nil
}

// noBody wraps a handler that reads no body, and refuses requests with one.
func noBody(next handle) handle {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := readEmptyBody(w, r); err != nil {
			return err
		}
		return next(w, r)
	}
}

// readEmptyBody returns an error unless the body is empty or an empty object.
func readEmptyBody(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil || len(body) == 0 {
		return err
	}
	return strictjson.Parse(body, func(*strictjson.Fields) {})
}

// removeReadDeadline removes the read deadline, which would otherwise end the request's
// context, for handlers that take long.
func removeReadDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // fails only with the writers of tests, which have no deadlines
}

// bodyReader reads a body and requires the rate that bodyGrace and bodyRate set. It
// removes the deadline at the end of the body: net/http keeps reading to notice that the
// client disconnects, and would take an expired deadline for that.
type bodyReader struct {
	from     io.Reader
	control  *http.ResponseController
	began    time.Time
	within   time.Duration // the longest that it may take
	due      time.Time
	received int64
}

// Read implements io.Reader.
func (s *bodyReader) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	s.received += int64(n)
	var beyond *http.MaxBytesError
	switch {
	case errors.Is(err, io.EOF):
		s.deadline(time.Time{})
	case err == nil:
		s.extend()
	case errors.As(err, &beyond):
		err = bodyTooLarge(beyond.Limit)
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = s.tooSlow()
	default:
		err = refusal(api.CodeBadRequest, "cannot read the body: "+err.Error())
	}
	return n, err
}

// extend moves the deadline if it changes by a second or more.
func (s *bodyReader) extend() {
	within := min(bodyGrace+time.Duration(s.received)*time.Second/bodyRate, s.within)
	if due := s.began.Add(within); due.Sub(s.due) >= time.Second {
		s.due = due
		s.deadline(due)
	}
}

func (s *bodyReader) deadline(t time.Time) {
	_ = s.control.SetReadDeadline(t) // fails only with the writers of tests, which have no deadlines
}

func (s *bodyReader) tooSlow() error {
	return &api.Problem{Code: api.CodeTooSlow, Limit: "body_rate",
		Detail: fmt.Sprintf("only %d bytes of the body arrived in %s; a body may take %s, one more second for every KiB received, and at most %s",
			s.received, time.Since(s.began).Round(time.Second), bodyGrace, s.within)}
}

// discarder limits how many bodies of refused requests are read at the same time.
type discarder struct {
	all       chan struct{}
	byAddress *limit.Limiter
}

func newDiscarder() *discarder {
	return &discarder{all: make(chan struct{}, maxDiscards), byAddress: limit.New(limit.MaxCallers)}
}

// discardBody reads and discards the body of a refused request for a short time. If the
// body does not end by then, the connection is closed.
func (d *discarder) discardBody(w http.ResponseWriter, r *http.Request) {
	if r.Body == http.NoBody || r.ProtoMajor > 1 || r.Header.Get("Expect") != "" {
		return // there is no body, or net/http handles it
	}
	control := http.NewResponseController(w)
	deadline := time.Now() // by default, accept only what has arrived with the headers
	if end, err := d.byAddress.Take(limit.AddressOf(r), limit.Bound{AtOnce: maxDiscardsPerAddress}, [2]string{}, deadline); err == nil {
		defer end()
		select {
		case d.all <- struct{}{}:
			defer func() { <-d.all }()
			deadline = deadline.Add(discardTimeout)
		default:
		}
	}
	_ = control.SetReadDeadline(deadline) // fails only with the writers of tests, which have no deadlines
	if _, err := io.CopyN(io.Discard, r.Body, maxDiscarded); errors.Is(err, io.EOF) {
		return
	}
	w.Header().Set("Connection", "close")
	_ = control.SetReadDeadline(time.Now()) // so that net/http does not read on, either
}
