package content

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
)

const upgradeRequest = "POST /grpc HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n" +
	"Content-Length: 0\r\n\r\n"

// connect returns a connection on which the engine expects gRPC.
func connect(ctx context.Context, dial Dialer) (net.Conn, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	// The connection may be a pipe to the docker command, which has no deadlines. Only closing it interrupts a read.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	received := bufio.NewReader(conn)
	accepted, err := upgrade(conn, received)
	if accepted {
		return upgradedConn{Conn: conn, received: received}, nil
	}
	_ = conn.Close() // Nothing more is expected from it.
	if err != nil {
		return nil, err
	}
	// Docker plans to remove the route /grpc, because its newest engines accept gRPC without an upgrade.
	return dial(ctx)
}

// upgrade asks the engine to switch a connection to gRPC, and reports whether it has.
func upgrade(to io.Writer, from *bufio.Reader) (bool, error) {
	if _, err := io.WriteString(to, upgradeRequest); err != nil {
		return false, err
	}
	response, err := http.ReadResponse(from, nil)
	if err != nil {
		return false, err
	}
	// The body needs no closing: an acceptance has none, and after a refusal the connection is closed.
	return response.StatusCode == http.StatusSwitchingProtocols, nil
}

// upgradedConn keeps the bytes that have arrived together with the response to the upgrade.
type upgradedConn struct {
	net.Conn
	received *bufio.Reader
}

// Read implements io.Reader.
func (c upgradedConn) Read(p []byte) (int, error) { return c.received.Read(p) }
