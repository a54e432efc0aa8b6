package allowlist

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"

	"golang.org/x/net/http2"
)

// malformed explains a refusal by net/http, which does not say what exactly was wrong.
const malformed = "a secret is added only to well-formed requests with at most 64 KiB of headers; " +
	"in a URL's path, write % as %25 and a space as %20"

// refusalText returns the sentence with which a refused request is answered.
func refusalText(why string) string { return "ECS has refused this request: " + why + "." }

// lastRefusal returns a complete HTTP/1 response that refuses a request and ends the connection. An example of a status
// is "403 Forbidden".
func lastRefusal(status, why string) []byte {
	const format = "HTTP/1.1 %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s"
	text := refusalText(why) + "\n"
	return fmt.Appendf(nil, format, status, len(text), text)
}

// refusalWriter is the connection that net/http serves for a program. net/http refuses a malformed request without
// calling a handler, and offers no hook for that. Its refusal would look like the host's own, so refusalWriter finds it
// among the written data, reports it, and rewrites it.
type refusalWriter struct {
	*metered
	report func()
	// handling is true from the call of the handler until the end of its response. It matters only for HTTP/1.
	handling atomic.Bool

	started, isHTTP2 bool // The first write reveals the protocol.
	// frameHeader is the header of the current HTTP/2 frame, as far as it has been written.
	frameHeader []byte
	payloadLeft int
}

func (w *refusalWriter) Write(p []byte) (int, error) {
	if !w.started {
		w.started = true
		w.isHTTP2 = !bytes.HasPrefix(p, []byte("HTTP/"))
	}
	switch {
	case w.isHTTP2:
		return w.metered.Write(w.rewriteResets(p))
	case w.handling.Load():
		return w.metered.Write(p)
	}
	// net/http writes its own refusal in one piece, and then closes the connection.
	w.report()
	line, _, _ := bytes.Cut(p, []byte("\r\n"))
	_, status, _ := bytes.Cut(line, []byte(" "))
	if _, err := w.metered.Write(lastRefusal(string(status), malformed)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// rewriteResets returns the next part of the HTTP/2 frames, with another error code in each frame that resets a
// malformed request. Such a frame has no room for a text. The new code makes curl and browsers repeat the request with
// HTTP/1, where they get the explanation.
func (w *refusalWriter) rewriteResets(p []byte) []byte {
	const headerSize = 9
	for i := 0; i < len(p); {
		if len(w.frameHeader) < headerSize {
			w.frameHeader = append(w.frameHeader, p[i])
			i++
			if len(w.frameHeader) == headerSize {
				w.payloadLeft = int(binary.BigEndian.Uint32(w.frameHeader) >> 8)
			}
			continue
		}
		n := min(w.payloadLeft, len(p)-i)
		w.payloadLeft -= n
		i += n
		if w.payloadLeft > 0 {
			break
		}
		// The error code ends the frame, and all codes fit into their last byte.
		isReset := http2.FrameType(w.frameHeader[3]) == http2.FrameRSTStream
		if isReset && http2.ErrCode(p[i-1]) == http2.ErrCodeProtocol {
			w.report()
			p = slices.Clone(p)
			p[i-1] = byte(http2.ErrCodeHTTP11Required)
		}
		w.frameHeader = w.frameHeader[:0]
	}
	return p
}

// watch makes a server tell w which responses come from its handler.
func (w *refusalWriter) watch(server *http.Server) {
	handler := server.Handler
	server.Handler = http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		w.handling.Store(true)
		handler.ServeHTTP(response, r)
	})
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateIdle {
			w.handling.Store(false)
		}
	}
}
