package peer

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"ecs/control/replica"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// CallTimeout limits a call that asks another control node to change the cluster.
const CallTimeout = 10 * time.Second

// AskLeader calls a method of the leader's Peers service once. A refusal in the answer is
// returned as a *task.Error. If the call itself fails, the error begins with what.
func AskLeader[Request any, Answer interface{ GetRefusal() *ecsv1.Refusal }](ctx context.Context, c *Client,
	method func(rpc.PeersClient, context.Context, Request, ...grpc.CallOption) (Answer, error), req Request, what string) (answer Answer, err error) {
	client, err := c.leaderClient()
	if err != nil {
		return answer, err
	}
	if answer, err = method(client, ctx, req); err != nil {
		return answer, fmt.Errorf("%s: %w", what, err)
	}
	return answer, wire.ToErr(answer.GetRefusal())
}

// leaderClient returns a client of the leader's Peers service, or ErrNoLeader.
func (c *Client) leaderClient() (rpc.PeersClient, error) {
	_, addr := c.directory.Leader()
	if addr == "" {
		return nil, ErrNoLeader
	}
	client, err := c.Dial(addr)
	if err != nil {
		return nil, fmt.Errorf("dial the leader at %s: %w", addr, err)
	}
	return client, nil
}

// Dial returns a client of the Peers service of the control node at addr.
func (c *Client) Dial(addr string) (rpc.PeersClient, error) {
	conn, err := c.pool.To(addr)
	if err != nil {
		return nil, err
	}
	return rpc.NewPeersClient(incarnationConn{conn, c.raft}), nil
}

// forwardToLeader is the call of the forwarder. It ends when the leader changes, because
// an old leader that hangs or is unreachable would delay the commands for the new one.
func (c *Client) forwardToLeader(ctx context.Context, commands []*ecsv1.Command) ([]*ecsv1.Forwarded, error) {
	leader, _ := c.raft.Leader()
	client, err := c.leaderClient()
	if err != nil {
		return nil, err
	}
	ctx, stop := c.withLeader(ctx, leader)
	defer stop()
	answer, err := client.Forward(ctx, &ecsv1.ForwardRequest{Commands: commands})
	if err != nil {
		return nil, fmt.Errorf("forward to the leader: %w", err)
	}
	return answer.GetForwarded(), nil
}

// withLeader returns a context that ends when the given node is no longer the leader. The
// caller must call stop.
func (c *Client) withLeader(ctx context.Context, leader string) (under context.Context, stop func()) {
	under, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		for {
			changed := c.raft.LeaderChanged()
			if now, _ := c.raft.Leader(); now != leader || wait.Signal(under, changed) != nil {
				return
			}
		}
	})
	return under, func() { cancel(); watching.Wait() }
}

// These headers carry the incarnation of the caller's state in calls between control nodes.
const (
	headerCluster  = "ecs-cluster"
	headerRecovery = "ecs-recovery"
)

// incarnationConn adds the caller's incarnation to each call.
type incarnationConn struct {
	grpc.ClientConnInterface
	replica *replica.Node
}

// Invoke implements grpc.ClientConnInterface; Peers has no streams.
func (i incarnationConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	l := i.replica.IncarnationID()
	ctx = metadata.AppendToOutgoingContext(ctx, headerCluster, l.Cluster, headerRecovery, l.Recovery)
	return i.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// Pool keeps one gRPC connection for each address. Its methods may be called concurrently.
type Pool struct {
	dial func(addr string) (*grpc.ClientConn, error)
	mu   sync.Mutex
	open map[string]*grpc.ClientConn
}

// NewPool returns a Pool that opens its connections with dial.
func NewPool(dial func(addr string) (*grpc.ClientConn, error)) *Pool {
	return &Pool{dial: dial, open: make(map[string]*grpc.ClientConn)}
}

// To returns the connection to addr. gRPC establishes it at the first use.
func (p *Pool) To(addr string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if conn := p.open[addr]; conn != nil {
		return conn, nil
	}
	conn, err := p.dial(addr)
	if err != nil {
		return nil, err
	}
	p.open[addr] = conn
	return conn, nil
}

// Close closes all connections.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, conn := range p.open {
		_ = conn.Close() // fails only if it is closed already
		delete(p.open, addr)
	}
}
