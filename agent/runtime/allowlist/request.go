package allowlist

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/http/httpguts"

	"ecs/internal/hostlist"
)

// errAmbiguous is the error for a request that a server might parse differently from the proxy. The two could disagree
// about which host the request is for, or about where the request ends.
var errAmbiguous = errors.New("the request is not plain HTTP/1 with one host and one length")

// request holds the request line and the headers of an unencrypted HTTP request. The proxy does not parse requests with
// net/http, because that package refuses malformed URLs, and tasks that crawl the web need to fetch such URLs. net/http
// would also change the order and the case of the headers.
type request struct {
	head []byte // head is the request line and the headers, as they are sent to the server.
	// name is the host name in the Host header, or empty for an IP address or an invalid name.
	name      string
	length    int64 // length is the size of the body in bytes, unless the body is chunked.
	chunked   bool
	websocket bool
	// isHEAD is true for a HEAD request, whose response has no body.
	isHEAD bool
}

// lineReader reads the lines of a connection's requests or responses.
type lineReader struct {
	r        *bufio.Reader
	throttle throttleFunc
	// used counts the bytes of the lines read so far for the current header section or chunk. Reading fails once the
	// count exceeds 64 KiB (maxHead).
	used int
}

func newLineReader(r io.Reader, throttle throttleFunc) *lineReader {
	return &lineReader{r: bufio.NewReader(r), throttle: throttle}
}

// next returns the next line without its line ending. It returns io.ErrUnexpectedEOF if the stream ends first.
func (l *lineReader) next() (string, error) {
	var line []byte
	for {
		part, err := l.r.ReadSlice('\n')
		if err := l.throttle(1 + len(part)>>10); err != nil {
			return "", err
		}
		line = append(line, part...)
		l.used += len(part)
		switch {
		case l.used > maxHead:
			return "", errAmbiguous
		case err == nil:
			return strings.TrimSuffix(string(line[:len(line)-1]), "\r"), nil
		case err == io.EOF:
			return "", io.ErrUnexpectedEOF
		case err != bufio.ErrBufferFull:
			return "", err
		}
	}
}

// fields reads HTTP headers or trailers, up to the empty line that ends them. It returns the lines to forward, and a
// map with the headers Host, Content-Length, Transfer-Encoding and Upgrade, if they are present. The map's keys and
// values are in lower case.
func (l *lineReader) fields() (text []byte, values map[string]string, _ error) {
	values = map[string]string{}
	for {
		line, err := l.next()
		if line == "" {
			return append(text, "\r\n"...), values, err
		}
		name, value, ok := strings.Cut(line, ":")
		if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, nil, errAmbiguous
		}
		name = strings.ToLower(name)
		value = strings.ToLower(strings.Trim(value, " \t"))
		switch name {
		case "upgrade":
			if value != "websocket" {
				// Only an upgrade to WebSocket is allowed, so this header is dropped. After an upgrade to HTTP/2, for
				// example, the proxy could not check which hosts the later requests are for.
				continue
			}
			fallthrough
		case "host", "content-length", "transfer-encoding":
			_, twice := values[name]
			// These headers must be ASCII. ToLower turns some non-ASCII letters into ASCII letters, so the proxy could
			// otherwise see a different value than the server does.
			nonASCII := strings.ContainsFunc(line, func(c rune) bool { return c > unicode.MaxASCII })
			if twice || nonASCII {
				return nil, nil, errAmbiguous
			}
			values[name] = value
		}
		text = append(append(text, line...), "\r\n"...)
	}
}

// readRequest reads the request line and the headers of a request. It returns io.EOF if the stream ends before a
// request begins.
func readRequest(lines *lineReader) (*request, error) {
	first := ""
	lines.used = 0
	// Empty lines are skipped, because some clients send an empty line after a body.
	for first == "" {
		start, err := lines.r.Peek(1)
		if err != nil {
			return nil, err
		}
		if c := rune(start[0]); c != '\r' && c != '\n' && !httpguts.IsTokenRune(c) {
			// No HTTP request begins with this byte. The proxy refuses the data without reading the rest of the line,
			// because another protocol may never send a line ending.
			return nil, errAmbiguous
		}
		first, err = lines.next()
		if err != nil {
			return nil, err
		}
	}
	method, rest, _ := strings.Cut(first, " ")
	path, version, _ := strings.Cut(rest, " ")
	validMethod := httpguts.ValidHeaderFieldName(method) && !strings.EqualFold(method, "CONNECT")
	validVersion := version == "HTTP/1.0" || version == "HTTP/1.1"
	validPath := path != "" && !strings.ContainsFunc(path, func(c rune) bool { return c < ' ' })
	if !validMethod || !validVersion || !validPath {
		return nil, errAmbiguous
	}
	text, values, err := lines.fields()
	if err != nil {
		return nil, err
	}
	host := values["host"]
	name, port, _ := strings.Cut(host, ":")
	validHost := host != "" && strings.Trim(port, "0123456789") == ""
	// If the request line has an absolute URL, a server takes the host from that URL and ignores the Host header. The
	// URL must therefore name the same host as the header.
	sameHost := path[0] == '/' || path == "*" || strings.HasPrefix(path, "http://"+host+"/")
	if !validHost || !sameHost {
		return nil, errAmbiguous
	}
	req := &request{head: append([]byte(first+"\r\n"), text...), isHEAD: method == "HEAD"}
	req.name, _ = hostlist.Name(name)
	length, hasLength := values["content-length"]
	if coding, ok := values["transfer-encoding"]; ok {
		req.chunked = true
		if coding != "chunked" || hasLength || version == "HTTP/1.0" {
			return nil, errAmbiguous
		}
	} else if hasLength {
		n, err := strconv.ParseUint(length, 10, 63)
		if err != nil {
			return nil, errAmbiguous
		}
		req.length = int64(n)
	}
	req.websocket = values["upgrade"] != "" && !req.chunked && req.length == 0
	return req, nil
}

// forward sends the request line and the headers, and then copies the body as it arrives from the program.
func (req *request) forward(to io.Writer, from *lineReader) error {
	err := writeThenCopy(to, req.head, from, req.length)
	for more := req.chunked; more && err == nil; {
		more, err = forwardChunk(to, from)
	}
	return err
}

// writeThenCopy writes text, and then copies length bytes from the reader.
func writeThenCopy(to io.Writer, text []byte, from *lineReader, length int64) error {
	_, err := to.Write(text)
	if err == nil && length > 0 {
		_, err = io.CopyN(to, from.r, length)
	}
	return err
}

// forwardChunk forwards one chunk of a chunked body, and reports whether more chunks follow. It generates the size line
// and the line endings instead of copying them. The server therefore can't disagree with the proxy about where the
// chunk ends.
func forwardChunk(to io.Writer, from *lineReader) (more bool, _ error) {
	from.used = 0
	line, err := from.next()
	digits, _, _ := strings.Cut(line, ";")
	length, wrong := strconv.ParseUint(strings.TrimRight(digits, " \t"), 16, 63)
	if err != nil || wrong != nil {
		return false, cmp.Or(err, errAmbiguous)
	}
	if length == 0 {
		trailers, values, err := from.fields()
		if err != nil || len(values) > 0 {
			return false, cmp.Or(err, errAmbiguous)
		}
		_, err = to.Write(append([]byte("0\r\n"), trailers...))
		return false, err
	}
	if err := writeThenCopy(to, fmt.Appendf(nil, "%x\r\n", length), from, int64(length)); err != nil {
		return false, err
	}
	if rest, err := from.next(); err != nil || rest != "" {
		return false, cmp.Or(err, errAmbiguous)
	}
	_, err = io.WriteString(to, "\r\n")
	return true, err
}
