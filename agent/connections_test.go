package agent

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ecs/proto/ecs/v1/rpc"
)

// watched is a connection that can get stuck behind a proxy: its data is acknowledged, and never arrives.
type watched struct {
	net.Conn
	addr          string
	stuck, closed atomic.Bool
}

func (w *watched) Write(b []byte) (int, error) {
	if w.stuck.Load() {
		return len(b), nil
	}
	return w.Conn.Write(b)
}
func (w *watched) Close() error { w.closed.Store(true); return w.Conn.Close() }

type wires struct {
	mu  sync.Mutex
	all []*watched
}

func (w *wires) open() (open []*watched, addrs []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.all {
		if !c.closed.Load() {
			open, addrs = append(open, c), append(addrs, c.addr)
		}
	}
	return open, addrs
}

// withWires runs a test with the dial options of a real agent, and shows it the connections.
func withWires(t *testing.T, test func(*cluster, *wires)) {
	w := &wires{}
	inBubbleAfter(t, func(c *cluster) {
		c.cfg.Dial = func(_ context.Context, addr string) (*grpc.ClientConn, error) {
			return grpc.NewClient("passthrough:///"+addr, append(slices.Concat(rpc.DialOptions(), rpc.AgentDialOptions()), grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := c.net.Host("a1").DialFunc()(ctx, addr)
					if err != nil {
						return nil, err
					}
					w.mu.Lock()
					defer w.mu.Unlock()
					w.all = append(w.all, &watched{Conn: conn, addr: addr})
					return w.all[len(w.all)-1], nil
				}))...)
		}
		c.install()
	}, func(c *cluster) { test(c, w) })
}

func TestTheConnectionsToFollowersAreKeptAndMadeAgain(t *testing.T) {
	withWires(t, func(c *cluster, w *wires) {
		c.connected(5 * time.Second)
		time.Sleep(time.Second)
		c.servers["c2"].Stop()
		c.serve("c2")
		time.Sleep(40 * time.Minute) // gRPC closes idle connections after 30 min by default
		if _, open := w.open(); len(open) != 3 || len(w.all) != 4 {
			t.Errorf("got %d connections, of which %v are open; want one to each control node, and one more for the restart", len(w.all), open)
		}
	})
}

func TestAStuckConnectionIsReplacedWithinTheLease(t *testing.T) {
	withWires(t, func(c *cluster, w *wires) {
		tok := c.assign("t1", command("sleep 1h"))
		time.Sleep(1500 * time.Millisecond)
		open, _ := w.open()
		for _, conn := range open {
			conn.stuck.Store(conn.addr == "c1:7448")
		}
		h := c.helloNumber(2, time.Minute)
		time.Sleep(time.Minute)
		if runs := c.engine.history(tok); h.epoch == 0 || !runs[0].end.IsZero() {
			t.Errorf("got the hello %+v and the run %+v, want the epoch resumed and the run going on", h, runs[0])
		}
	})
}
