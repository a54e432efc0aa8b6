package hostproxy

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"

	"ecs/internal/hostlist"
)

// maxHead is how many bytes a ClientHello, or the head of a request, may have.
const maxHead = 64 << 10

// alertAccessDenied is the fatal TLS alert that clients report as "access denied".
var alertAccessDenied = []byte{21, 3, 3, 0, 2, 2, 49}

// readHello reads a ClientHello, which may span many packets and records. It returns the bytes that it has
// read, and the server's name, or "" if they have no valid one.
func readHello(r io.Reader) (name string, read []byte) {
	var seen bytes.Buffer
	config := &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		name, _ = hostlist.Name(hello.ServerName)
		return nil, errors.ErrUnsupported // ends the handshake
	}}
	_ = tls.Server(readOnlyConn{r: io.TeeReader(io.LimitReader(r, maxHead), &seen)}, config).Handshake()
	return name, seen.Bytes()
}

// readOnlyConn keeps package tls from answering the client. The handshake calls no other methods.
type readOnlyConn struct {
	net.Conn
	r io.Reader
}

func (c readOnlyConn) Read(p []byte) (int, error) { return c.r.Read(p) }
func (readOnlyConn) Write([]byte) (int, error)    { return 0, io.ErrClosedPipe }
