package allowlist

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
)

// errCannotSwitchHost means that a program's plain HTTP connection cannot be reused for another host. The proxy
// forwards the rest of the current host's data, and then closes the program's connection.
//
// Normally a program may send requests for several hosts over one connection. Switching hosts is unsafe if, for
// example, the proxy can't tell where a response ends. The program might then mistake the second host's response for
// more data from the first host.
var errCannotSwitchHost = errors.New("the host has not sent one whole response for each request")

// responseBuffer is the size in bytes of the buffer for parsing responses. If a body or chunk is longer, the kernel
// copies the remainder directly from socket to socket.
const responseBuffer = 16 << 10

// responseCopier copies a host's HTTP responses to the program unchanged, and finds where each response ends. It
// forwards everything that it has read before it waits for more, so that streamed responses are not delayed.
type responseCopier struct {
	from  io.Reader
	to    io.Writer
	copyN func(length int64) error // copyN copies bytes directly from the host to the program.
	lines *lineReader

	unsent []byte // unsent holds the bytes that have been read but not yet written.
	err    error  // err is the first error of a read or a write.
}

func newResponseCopier(to io.Writer, from io.Reader, copyN func(int64) error, throttle throttleFunc) *responseCopier {
	c := &responseCopier{from: from, to: to, copyN: copyN}
	c.lines = &lineReader{r: bufio.NewReaderSize(c, responseBuffer), throttle: throttle}
	return c
}

// Read supplies the parser, c.lines, with more data from the host. It first forwards all earlier bytes to the program,
// because reading from the host may block. Those bytes have all been parsed, because the parser calls Read only when
// its buffer is used up.
func (c *responseCopier) Read(p []byte) (n int, _ error) {
	if c.flush(0) == nil {
		n, c.err = c.from.Read(p)
		c.unsent = append(c.unsent, p[:n]...)
	}
	return n, c.err
}

// flush writes the unsent bytes to the program, except for the last keep bytes.
func (c *responseCopier) flush(keep int) error {
	if n := len(c.unsent) - keep; n > 0 && c.err == nil {
		_, c.err = c.to.Write(c.unsent[:n])
		c.unsent = append(c.unsent[:0], c.unsent[n:]...)
	}
	return c.err
}

// more waits for the first byte of a response, and reports whether there is one.
func (c *responseCopier) more() bool {
	_, err := c.lines.r.Peek(1)
	return err == nil
}

// copyResponse copies the response to one request, including any interim (1xx) responses before it. toHEAD is true if
// the request's method was HEAD, so that the response has no body.
//
// After an error, the copier cannot parse any further. The caller may then only call flush, to forward the bytes that
// have already been read.
func (c *responseCopier) copyResponse(toHEAD bool) error {
	status, values, err := c.readHead()
	for err == nil && status/100 == 1 {
		status, values, err = c.readHead()
	}
	coding, coded := values["transfer-encoding"]
	switch {
	case err != nil, toHEAD, status == 204, status == 304:
	case !coded:
		_, err = c.copyData(values["content-length"], 10)
	case coding == "chunked":
		err = c.copyChunks()
	default:
		err = errCannotSwitchHost
	}
	if err != nil {
		return err
	}
	return c.flush(c.lines.r.Buffered())
}

// readHead reads the status line and the headers of a response. It returns errCannotSwitchHost if the program's
// connection cannot be reused for another host after this response. That is the case if the status line is invalid, if
// the protocol changes (status 101), or if the connection will end, as with "Connection: close".
func (c *responseCopier) readHead() (status int, values map[string]string, _ error) {
	c.lines.used = 0
	first, err := c.lines.next()
	words := strings.Fields(first)
	if err != nil || len(words) < 2 || words[0] != "HTTP/1.1" && words[0] != "HTTP/1.0" {
		return 0, nil, errCannotSwitchHost
	}
	status, err = strconv.Atoi(words[1])
	if err != nil || status == 101 {
		return 0, nil, errCannotSwitchHost
	}
	text, values, err := c.lines.fields()
	_, connection, _ := strings.Cut("\n"+strings.ToLower(string(text)), "\nconnection:")
	connection, _, _ = strings.Cut(connection, "\n")
	endsAfterHTTP10 := words[0] == "HTTP/1.0" &&
		(!strings.Contains(connection, "keep-alive") || values["transfer-encoding"] != "")
	if strings.Contains(connection, "close") || endsAfterHTTP10 {
		err = errCannotSwitchHost
	}
	return status, values, err
}

func (c *responseCopier) copyChunks() error {
	for {
		c.lines.used = 0
		line, err := c.lines.next()
		if err != nil {
			return err
		}
		digits, _, _ := strings.Cut(line, ";")
		length, err := c.copyData(strings.TrimRight(digits, " \t"), 16)
		if err != nil {
			return err
		}
		if length == 0 {
			_, _, err = c.lines.fields()
			return err
		}
		if rest, err := c.lines.next(); err != nil || rest != "" {
			return errCannotSwitchHost
		}
	}
}

// copyData copies a response body, or one chunk of a chunked body. digits is its length as text, and base is the number
// base of that text: 10 for a Content-Length, 16 for a chunk size.
func (c *responseCopier) copyData(digits string, base int) (length uint64, err error) {
	length, err = strconv.ParseUint(digits, base, 63)
	if err != nil {
		return 0, errCannotSwitchHost
	}
	if length <= responseBuffer {
		_, err = c.lines.r.Discard(int(length))
		return length, err
	}
	buffered, _ := c.lines.r.Discard(c.lines.r.Buffered())
	if err := c.flush(0); err == nil {
		c.err = c.copyN(int64(length) - int64(buffered))
	}
	return length, c.err
}
