package engine

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/vishvananda/netns"

	"ecs/agent/runtime/nsthread"
)

// Reach lets the engine connect to a server on the machine's loopback, such as a registry, at the same HOST:PORT.
// cut closes all its connections and refuses new ones, until Reach is called again.
func (e *Engine) Reach(t *testing.T, address string) (cut func()) {
	t.Helper()
	inside, err := netns.GetFromPath(filepath.Join(e.Dir, "net"))
	if err != nil {
		t.Fatal(err)
	}
	defer inside.Close()
	var listener net.Listener
	err = nsthread.Run(func() (err error) {
		if err = netns.Set(inside); err == nil {
			listener, err = net.Listen("tcp", address)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { forward(ctx, conn, address) })
		}
	})
	cut = func() { listener.Close(); cancel(); running.Wait() }
	t.Cleanup(cut)
	return cut
}

// forward copies between a connection and a server until one of them or ctx ends.
func forward(ctx context.Context, client net.Conn, address string) {
	var copies sync.WaitGroup
	defer copies.Wait()
	defer client.Close()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	ctx, ended := context.WithCancel(ctx)
	defer ended()
	copies.Go(func() { _, _ = io.Copy(server, client); ended() })
	copies.Go(func() { _, _ = io.Copy(client, server); ended() })
	<-ctx.Done()
}
