package session

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// connectTimeout is how long a connection attempt may take before a new one is started:
// after the other side was unreachable, TCP repeats its packets only after long pauses.
const connectTimeout = 5 * time.Second

// connections has a connection to each control node, so that a session with a new leader needs no
// handshake. It must not be used concurrently.
type connections struct {
	dial func(ctx context.Context, addr string) (*grpc.ClientConn, error)
	to   map[string]*connection
}

type connection struct {
	*grpc.ClientConn
	began time.Time // of the last attempt to connect
}

func newConnections(dial func(context.Context, string) (*grpc.ClientConn, error)) *connections {
	return &connections{dial: dial, to: map[string]*connection{}}
}

// keep connects to these control nodes and closes all other connections. It leaves failed ones alone: a dead node would
// otherwise be dialled before every session with another node.
func (cs *connections) keep(ctx context.Context, addrs []string) {
	for addr := range cs.to {
		if !slices.Contains(addrs, addr) {
			cs.hangUp(addr)
		}
	}
	for _, addr := range addrs {
		if c := cs.to[addr]; c == nil || c.GetState() == connectivity.Idle {
			_, _ = cs.get(ctx, addr) // runSession reports the error
		}
	}
}

// get returns the connection to a control node, and begins to connect if necessary.
func (cs *connections) get(ctx context.Context, addr string) (*grpc.ClientConn, error) {
	if c := cs.to[addr]; c != nil {
		if state := c.GetState(); state == connectivity.TransientFailure || state == connectivity.Connecting && time.Since(c.began) > connectTimeout {
			cs.hangUp(addr) // otherwise gRPC would wait before it retries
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
