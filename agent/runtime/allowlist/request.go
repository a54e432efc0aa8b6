package allowlist

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/http/httpguts"

	"ecs/internal/hostlist"
)

// errUnclear refuses a request of which a server might read another host, or another end, than the proxy.
var errUnclear = errors.New("the request is not plain HTTP/1 with one host and one length")

// request is the head of a plain HTTP request. It is not read with net/http, which would refuse sloppy URLs that
// crawlers meet, and change the order and the case of the headers.
type request struct {
	head      []byte // to be sent to the server
	name      string // of the header Host; empty if that is an address or no valid name
	length    int64  // of the body, unless it is chunked
	chunked   bool
	websocket bool
	isHEAD    bool // so its response has no body
}

// lineReader reads the lines of a connection's requests or responses.
type lineReader struct {
	r     *bufio.Reader
	spend spender
	used  int // bytes of the current head or chunk, at most maxHead
}

func newLineReader(r io.Reader, spend spender) *lineReader {
	return &lineReader{r: bufio.NewReader(r), spend: spend}
}

// next returns a line without its end. A stream that ends is io.ErrUnexpectedEOF.
func (l *lineReader) next() (string, error) {
	var line []byte
	for {
		part, err := l.r.ReadSlice('\n')
		if err := l.spend(1 + len(part)>>10); err != nil {
			return "", err
		}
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
			// ToLower turns some letters of other scripts into those of ASCII, which a server would not do.
			if _, twice := values[name]; twice || strings.ContainsFunc(line, func(c rune) bool { return c > unicode.MaxASCII }) {
				return nil, nil, errUnclear
			}
			values[name] = value
		}
		text = append(append(text, line...), "\r\n"...)
	}
}

// readRequest reads the head of a request. It returns io.EOF if the stream ends before one.
func readRequest(lines *lineReader) (*request, error) {
	first := ""
	for lines.used = 0; first == ""; { // some clients send an empty line after a body
		start, err := lines.r.Peek(1)
		if err != nil {
			return nil, err
		}
		if c := rune(start[0]); c != '\r' && c != '\n' && !httpguts.IsTokenRune(c) {
			return nil, errUnclear // another protocol may never send the end of a line
		}
		if first, err = lines.next(); err != nil {
			return nil, err
		}
	}
	method, rest, _ := strings.Cut(first, " ")
	path, version, _ := strings.Cut(rest, " ")
	if !httpguts.ValidHeaderFieldName(method) || strings.EqualFold(method, "CONNECT") || version != "HTTP/1.0" && version != "HTTP/1.1" ||
		path == "" || strings.ContainsFunc(path, func(c rune) bool { return c < ' ' }) {
		return nil, errUnclear
	}
	text, values, err := lines.fields()
	if err != nil {
		return nil, err
	}
	host := values["host"]
	name, port, _ := strings.Cut(host, ":")
	// A server takes the host from a whole URL, and ignores the header then.
	if host == "" || strings.Trim(port, "0123456789") != "" || path[0] != '/' && path != "*" && !strings.HasPrefix(path, "http://"+host+"/") {
		return nil, errUnclear
	}
	req := &request{head: append([]byte(first+"\r\n"), text...), isHEAD: method == "HEAD"}
	req.name, _ = hostlist.Name(name)
	length, hasLength := values["content-length"]
	if coding, ok := values["transfer-encoding"]; ok {
		if req.chunked = true; coding != "chunked" || hasLength || version == "HTTP/1.0" {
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
func (req *request) forward(to io.Writer, from *lineReader) error {
	err := writeThenCopy(to, req.head, from, req.length)
	for more := req.chunked; more && err == nil; {
		more, err = forwardChunk(to, from)
	}
	return err
}

// writeThenCopy writes a text, and then copies a number of bytes.
func writeThenCopy(to io.Writer, text []byte, from *lineReader, length int64) error {
	_, err := to.Write(text)
	if err == nil && length > 0 {
		_, err = io.CopyN(to, from.r, length)
	}
	return err
}

// forwardChunk writes the frame of a chunk anew, so that the server can't find its end elsewhere.
func forwardChunk(to io.Writer, from *lineReader) (more bool, _ error) {
	from.used = 0
	line, err := from.next()
	digits, _, _ := strings.Cut(line, ";")
	length, wrong := strconv.ParseUint(strings.TrimRight(digits, " \t"), 16, 63)
	if err != nil || wrong != nil {
		return false, errUnclear
	}
	if length == 0 {
		trailers, values, err := from.fields()
		if err != nil || len(values) > 0 {
			return false, errUnclear
		}
		_, err = to.Write(append([]byte("0\r\n"), trailers...))
		return false, err
	}
	if err := writeThenCopy(to, fmt.Appendf(nil, "%x\r\n", length), from, int64(length)); err != nil {
		return false, err
	}
	if rest, err := from.next(); err != nil || rest != "" {
		return false, errUnclear
	}
	_, err = io.WriteString(to, "\r\n")
	return true, err
}
