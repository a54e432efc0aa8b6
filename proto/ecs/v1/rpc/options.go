package rpc

import (
	"context"
	"math"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
)

// The keepalive settings of both ends of a connection. A server whose MinTime is longer
// than its clients' Time would close their connections (grpc-go's default is 5 minutes).
// An idle half-open connection is detected after Time + Timeout. On Linux, grpc-go also has the
// kernel close a connection whose data is not acknowledged for Timeout (TCP_USER_TIMEOUT).
// Agents rely on that to connect again after a partition.
const (
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
	keepaliveMin     = 5 * time.Second
)

// handshakeWithin is the timeout of handshakes. It limits how long unauthenticated
// clients can keep a connection; grpc-go's default is 2 minutes.
const handshakeWithin = 5 * time.Second

// RingHold is how long a control node delays the answer to a request for the ring of
// gossip keys if the caller already has the newest.
const RingHold = 30 * time.Second

// QuestionEpoch is an epoch that no registration has. A Hello with it changes nothing, and only asks who
// leads. In every release the leader refuses it as expired, and the other control nodes redirect it.
const QuestionEpoch = math.MaxUint64

// MaxMessage is the maximum size of a message in bytes. The largest are assignments with
// a complete request body, and output chunks; both are much smaller.
const MaxMessage = 4 << 20

// Windows for flow control, in bytes. With fixed sizes grpc-go does not estimate the
// bandwidth. For that it would answer every message after a pause, such as a heartbeat,
// with a ping.
const (
	streamWindow = 512 << 10
	connWindow   = 2 << 20
)

// readBuffer is the size of each connection's buffer in bytes. TLS has a buffer already, and a control
// node has thousands of connections.
const readBuffer = 4 << 10

// ServerOptions returns the options of all gRPC servers in the cluster.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMin, PermitWithoutStream: true}),
		grpc.MaxRecvMsgSize(MaxMessage),
		grpc.ConnectionTimeout(handshakeWithin),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.ReadBufferSize(readBuffer),
	}
}

// DialOptions returns the options of all gRPC clients in the cluster. Reconnecting stays
// fast, because a control node that returns must be found within a second by the few others.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout, PermitWithoutStream: true}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 2 * time.Second,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage)),
		grpc.WithDisableServiceConfig(),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithReadBufferSize(readBuffer),
	}
}

// AgentDialOptions returns what an agent adds to DialOptions for its connections to control nodes, to
// which thousands of agents may connect at the same moment.
//
// A handshake gets as much time as the server allows, because one that is given up has wasted the server's
// time. A failed connection is retried rarely, because an agent makes a new one whenever it needs it.
func AgentDialOptions() []grpc.DialOption {
	// After a partition, a new attempt gets through sooner than the repeated packets of an old one.
	tcp := net.Dialer{Timeout: 2 * time.Second, KeepAlive: -1}
	return []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return tcp.DialContext(ctx, "tcp", addr) }),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 10 * time.Second, Multiplier: 1, Jitter: 0.5, MaxDelay: 10 * time.Second},
			MinConnectTimeout: handshakeWithin,
		}),
		grpc.WithIdleTimeout(0), // the connections to followers are idle until one of them leads
	}
}

// DownloadDialOptions is AgentDialOptions for a connection that fetches one layer of an image. Its window is large, so
// that the download goes on while Docker Engine starts the process that reads it, which takes a tenth of a second.
func DownloadDialOptions() []grpc.DialOption {
	const window = 8 << 20
	return append(AgentDialOptions(), grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window))
}
