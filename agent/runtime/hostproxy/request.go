package hostproxy

import (
	"bufio"
	"errors"
	"io"
	"net/http/httputil"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"ecs/internal/hostlist"
)

// errUnclear refuses a request of which a server might read another host, or another end, than the proxy.
var errUnclear = errors.New("the request is not plain HTTP/1 with one host and one length")

var requestLine = regexp.MustCompile(`^([A-Za-z_-]+) ([^\x00-\x20]+) HTTP/1\.([01])$`)

// request is the head of a plain HTTP request. It is not read with net/http, which would refuse sloppy URLs that
// crawlers meet, and change the order and the case of the headers.
type request struct {
	head      []byte // to be sent to the server
	name      string // of the header Host; empty if that is an address
	length    int64  // of the body, unless it is chunked
	chunked   bool
	websocket bool
}

// lineReader reads lines with at most maxHead bytes together.
type lineReader struct {
	r    *bufio.Reader
	used int
}

// next returns a line without its end. A stream that ends is io.ErrUnexpectedEOF.
func (l *lineReader) next() (string, error) {
	var line []byte
	for {
		part, err := l.r.ReadSlice('\n')
		line, l.used = append(line, part...), l.used+len(part)
		switch {
		case l.used > maxHead:
			return "", errUnclear
		case err == nil:
			return strings.TrimSuffix(string(line[:len(line)-1]), "\r"), nil
		case err == io.EOF:
			return "", io.ErrUnexpectedEOF
		case err != bufio.ErrBufferFull:
			return "", err
		}
	}
}

// fields reads headers or trailers up to their empty line. It returns their text, and the values of those
// that decide on the host and the length, with names and values in lower case.
func (l *lineReader) fields() (text []byte, values map[string]string, _ error) {
	values = map[string]string{}
	for {
		line, err := l.next()
		if line == "" {
			return append(text, "\r\n"...), values, err
		}
		name, value, ok := strings.Cut(line, ":")
		if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, nil, errUnclear
		}
		switch name, value = strings.ToLower(name), strings.ToLower(strings.Trim(value, " \t")); name {
		case "upgrade":
			if value != "websocket" {
				continue // after an upgrade to HTTP/2, the hosts of further requests could not be checked
			}
			fallthrough
		case "host", "content-length", "transfer-encoding":
			if _, twice := values[name]; twice {
				return nil, nil, errUnclear
			}
			values[name] = value
		}
		text = append(append(text, line...), "\r\n"...)
	}
}

// readRequest reads the head of a request. It returns io.EOF if the stream ends before one.
func readRequest(r *bufio.Reader) (_ *request, err error) {
	lines, first := lineReader{r: r}, ""
	for first == "" { // some clients send an empty line after a body
		if _, err = r.Peek(1); err == nil {
			first, err = lines.next()
		}
		if err != nil {
			return nil, err
		}
	}
	parts := requestLine.FindStringSubmatch(first)
	if parts == nil || strings.EqualFold(parts[1], "CONNECT") {
		return nil, errUnclear
	}
	text, values, err := lines.fields()
	if err != nil {
		return nil, err
	}
	path, host := parts[2], values["host"]
	name, port, _ := strings.Cut(host, ":")
	// A server takes the host from a whole URL, and ignores the header then.
	if host == "" || strings.Trim(port, "0123456789") != "" || path[0] != '/' && path != "*" && !strings.HasPrefix(path, "http://"+host+"/") {
		return nil, errUnclear
	}
	req := &request{head: append([]byte(first+"\r\n"), text...)}
	req.name, _ = hostlist.Name(name)
	length, hasLength := values["content-length"]
	if coding, ok := values["transfer-encoding"]; ok {
		if req.chunked = true; coding != "chunked" || hasLength || parts[3] == "0" {
			return nil, errUnclear
		}
	} else if hasLength {
		n, err := strconv.ParseUint(length, 10, 63)
		if err != nil {
			return nil, errUnclear
		}
		req.length = int64(n)
	}
	req.websocket = values["upgrade"] != "" && !req.chunked && req.length == 0
	return req, nil
}

// forward sends the head, and then the body as it arrives.
func (req *request) forward(to io.Writer, from *bufio.Reader) error {
	if _, err := to.Write(req.head); err != nil {
		return err
	}
	if !req.chunked {
		_, err := io.CopyN(to, from, req.length)
		return err
	}
	// The chunks are written anew, so that the server can't find their ends elsewhere.
	chunks := httputil.NewChunkedWriter(to)
	if _, err := io.Copy(chunks, httputil.NewChunkedReader(from)); err != nil {
		return err
	}
	trailers, values, err := (&lineReader{r: from}).fields()
	if err != nil || len(values) > 0 {
		return errUnclear
	}
	_, err = to.Write(append([]byte("0\r\n"), trailers...))
	return err
}
