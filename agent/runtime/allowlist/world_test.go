package allowlist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/nsthread"
	"ecs/internal/netguard"
	"ecs/internal/task"
)

const patience = 30 * time.Second

func deadline() time.Time { return time.Now().Add(patience) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fakeResolver is a Resolver with fixed results. It records the names that are looked up.
type fakeResolver struct {
	mu    sync.Mutex
	asked []string
}

var addressesOf = map[string]string{"good.test.": "203.0.113.1", "other.test.": "203.0.113.1", "a.b.wild.test.": "203.0.113.2",
	"own.test.":      ownMachine,
	"metadata.test.": "169.254.169.254", "mixed.test.": "10.0.0.1 127.0.0.1 203.0.113.3", "failover.test.": "203.0.113.99 203.0.113.4"}

func (z *fakeResolver) note(name string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.asked = append(z.asked, name)
}

func (z *fakeResolver) questions() string {
	z.mu.Lock()
	defer z.mu.Unlock()
	// Consecutive lookups of one name count as one. A real net.Resolver merges simultaneous lookups, but this fake does
	// not.
	return strings.Join(slices.Compact(slices.Clone(z.asked)), " ")
}

func (z *fakeResolver) LookupNetIP(_ context.Context, _, name string) (found []netip.Addr, err error) {
	z.note(name)
	for text := range strings.FieldsSeq(addressesOf[name]) {
		found = append(found, netip.MustParseAddr(text))
	}
	if found == nil {
		err = &net.DNSError{IsNotFound: name != "failing.test."}
	}
	return found, err
}

func (z *fakeResolver) LookupMX(_ context.Context, name string) ([]*net.MX, error) {
	z.note(name)
	return []*net.MX{{Host: "mail.test.", Pref: 5}}, nil
}

func (z *fakeResolver) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	z.note(name)
	return name, []*net.SRV{{Target: "db.test.", Port: 27017}}, nil
}

func (z *fakeResolver) LookupTXT(_ context.Context, name string) ([]string, error) {
	z.note(name)
	return []string{strings.Repeat("long", 200)}, nil
}

var testGuard = netguard.Guard{Allowed: []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24")}}

// ownMachine is the address of the machine in these tests.
const ownMachine = "203.0.113.250"

func testRefusal(addr netip.Addr) task.HostRefusal {
	switch {
	case addr.String() == ownMachine:
		return task.HostLocal
	case !testGuard.Permits(addr):
		return task.HostDenied
	}
	return ""
}

// world is a test fixture with an allowlist Service and a fake internet. Every connection that the Service dials
// arrives at one listener, which plays all remote hosts and has its own network namespace.
type world struct {
	*fakeResolver
	t       testing.TB
	service *Service
	server  *net.TCPListener

	dialMu sync.Mutex
	dialed []string
}

func inside[T any](ns netns.NsHandle, do func() (T, error)) (result T, err error) {
	err = nsthread.Run(func() (err error) {
		if err = netns.Set(ns); err == nil {
			result, err = do()
		}
		return err
	})
	return result, err
}

func newNamespace(t testing.TB) (ns netns.NsHandle) {
	err := nsthread.Run(func() (err error) {
		if ns, err = netns.New(); err == nil {
			err = netlink.LinkSetUp(loopback)
		}
		return err
	})
	if errors.Is(err, unix.EPERM) {
		t.Skip("needs root to make network namespaces")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ns.Close() })
	return ns
}

func newWorld(t testing.TB) *world {
	w, outside := &world{t: t, fakeResolver: &fakeResolver{}}, newNamespace(t)
	w.server = must(inside(outside, func() (*net.TCPListener, error) {
		return net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	}))
	w.service = NewService(Config{Resolver: w.fakeResolver, Refusal: testRefusal})
	w.service.dial = func(ctx context.Context, d *net.Dialer, to netip.AddrPort) (*net.TCPConn, error) {
		w.dialMu.Lock()
		w.dialed = append(w.dialed, to.String())
		w.dialMu.Unlock()
		if to.Addr().As4()[3] == 99 {
			return nil, unix.ECONNREFUSED
		}
		return inside(outside, func() (*net.TCPConn, error) {
			return dialTCP(ctx, d, netip.MustParseAddrPort(w.server.Addr().String()))
		})
	}
	t.Cleanup(func() {
		w.server.Close()
		for _, p := range []*pool{w.service.pools.connections, w.service.pools.largeBuffers, w.service.pools.lookups} {
			if len(p.byOwner) > 0 {
				t.Errorf("slots are still taken: %v", p.byOwner)
			}
		}
	})
	return w
}

func (w *world) wantDials(want ...string) {
	w.t.Helper()
	w.dialMu.Lock()
	defer w.dialMu.Unlock()
	if !slices.Equal(w.dialed, want) {
		w.t.Errorf("dialed %q, want %q", w.dialed, want)
	}
}

// accept waits for the next connection that the proxy dials, and returns the remote host's end of it.
func (w *world) accept() end {
	w.server.SetDeadline(deadline())
	return w.own(must(w.server.AcceptTCP()))
}

func (w *world) own(c *net.TCPConn) end {
	c.SetDeadline(deadline())
	w.t.Cleanup(func() { c.Close() })
	return end{c, w.t}
}

// box is a fake container. It consists of a network namespace and the proxy that serves that namespace.
type box struct {
	*Proxy
	w     *world
	ns    netns.NsHandle
	saved State // saved is the state that the proxy has saved last. It may be read only after Close.
}

func (w *world) task(allowed ...string) *box {
	b := &box{w: w, ns: newNamespace(w.t), saved: State{Allowed: allowed}}
	must(inside(b.ns, func() (any, error) { return nil, redirect() }))
	b.start()
	return b
}

func (b *box) start() {
	b.Proxy = b.w.service.Serve(must(inside(b.ns, listen)), "team", b.saved, func(s State) error { b.saved = s; return nil })
	b.w.t.Cleanup(b.Proxy.Close)
}

func (b *box) tryDial(network, address string) (net.Conn, error) {
	return inside(b.ns, func() (net.Conn, error) { return net.DialTimeout(network, address, patience) })
}

func (b *box) dial(address string) end {
	return b.w.own(must(b.tryDial("tcp4", address)).(*net.TCPConn))
}

// wantNoConnection checks that a connection to an address is reset. The reset may arrive before the dial has returned.
func (b *box) wantNoConnection(address string) {
	b.w.t.Helper()
	if conn, err := b.tryDial("tcp4", address); !errors.Is(err, unix.ECONNRESET) {
		b.w.own(must(conn, err).(*net.TCPConn)).wantReset()
	}
}

func (b *box) resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
		return b.tryDial(network, listenAddr.String())
	}}
}

func (b *box) lookUp(name string) string {
	found, err := b.resolver().LookupHost(b.w.t.Context(), name+".")
	if failure, ok := errors.AsType[*net.DNSError](err); ok {
		return failure.Err
	}
	return strings.Join(found, " ")
}

func (b *box) wantRefused(want ...string) {
	b.w.t.Helper()
	var got []string
	for _, r := range b.RefusedHosts() {
		got = append(got, fmt.Sprint(r.Host, " ", r.Reason))
	}
	if !slices.Equal(got, want) {
		b.w.t.Errorf("refused %q, want %q", got, want)
	}
}

// end is one side of a TCP connection: either the task's side or the remote host's. Its methods send text and check
// what arrives.
type end struct {
	*net.TCPConn
	t testing.TB
}

func (e end) say(text string) end { must(io.WriteString(e.TCPConn, text)); return e }

func (e end) hear(want string) end {
	e.t.Helper()
	got := make([]byte, len(want))
	if n, err := io.ReadFull(e, got); string(got) != want {
		e.t.Fatalf("read %.200q and %v, want %.200q", got[:n], err, want)
	}
	return e
}

func (e end) wantEOF() end {
	e.t.Helper()
	if rest, err := io.ReadAll(e); len(rest) > 0 || err != nil {
		e.t.Fatalf("read %.200q and %v, want the end", rest, err)
	}
	return e
}

func (e end) wantReset() {
	e.t.Helper()
	if rest, err := io.ReadAll(e); len(rest) > 0 || !errors.Is(err, unix.ECONNRESET) {
		e.t.Fatalf("read %.200q and %v, want a reset", rest, err)
	}
}
