package session

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// connectTimeout is how long a connection to a control node may stay in the state "connecting" before it is replaced by
// a new one. TCP retransmits at ever longer intervals, so the old connection would be slow to notice that the node is
// reachable again.
const connectTimeout = 5 * time.Second

// connections keeps a gRPC connection open to every control node. When the leader changes, the agent can therefore
// start a new session without waiting for a handshake. The type is not safe for concurrent use.
type connections struct {
	dial func(ctx context.Context, addr string) (*grpc.ClientConn, error)
	to   map[string]*connection
}

type connection struct {
	*grpc.ClientConn
	began time.Time // began is when the last attempt to connect started.
}

func newConnections(dial func(context.Context, string) (*grpc.ClientConn, error)) *connections {
	return &connections{dial: dial, to: map[string]*connection{}}
}

// keep opens a connection to each control node in addrs, and closes the connections to all other nodes. It leaves a
// failed connection as it is. Replacing that connection would dial a dead node too often, because this method runs
// before every session with a control node.
func (cs *connections) keep(ctx context.Context, addrs []string) {
	for addr := range cs.to {
		if !slices.Contains(addrs, addr) {
			cs.hangUp(addr)
		}
	}
	for _, addr := range addrs {
		if c := cs.to[addr]; c == nil || c.GetState() == connectivity.Idle {
			// The error is ignored, because runSession reports it if a session needs this node.
			_, _ = cs.get(ctx, addr)
		}
	}
}

// get returns the connection to a control node, and begins to connect if necessary.
func (cs *connections) get(ctx context.Context, addr string) (*grpc.ClientConn, error) {
	if c := cs.to[addr]; c != nil {
		if state := c.GetState(); state == connectivity.TransientFailure || state == connectivity.Connecting && time.Since(c.began) > connectTimeout {
			// Replace the connection. A new one connects at once, whereas gRPC would delay a retry on the old one.
			cs.hangUp(addr)
		}
	}
	if cs.to[addr] == nil {
		conn, err := cs.dial(ctx, addr)
		if err != nil {
			return nil, fmt.Errorf("dial %s: %w", addr, err)
		}
		cs.to[addr] = &connection{ClientConn: conn}
	}
	c := cs.to[addr]
	if c.GetState() == connectivity.Idle {
		c.began = time.Now()
		c.Connect()
	}
	return c.ClientConn, nil
}

func (cs *connections) hangUp(addr string) {
	if c := cs.to[addr]; c != nil {
		delete(cs.to, addr)
		_ = c.Close() // fails only if it was closed before
	}
}
