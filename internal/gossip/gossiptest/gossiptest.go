// Package gossiptest carries gossip over a network in memory, for tests.
package gossiptest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"ecs/test/simulation/memnet"
)

// memberlist uses IP addresses, memnet host names. A host name of up to 14 bytes is
// encoded as an IPv6 address with this prefix.
var memPrefix = []byte{0xfd, 0xec}

func memIP(name string) (net.IP, error) {
	if len(name) > net.IPv6len-len(memPrefix) {
		return nil, fmt.Errorf("host name %q is too long for a gossip address in memory", name)
	}
	ip := make(net.IP, net.IPv6len)
	copy(ip, memPrefix)
	copy(ip[len(memPrefix):], name)
	return ip, nil
}

func memName(host string) string {
	ip := net.ParseIP(host)
	if ip == nil || !bytes.HasPrefix(ip, memPrefix) {
		return host
	}
	return string(bytes.TrimRight(ip[len(memPrefix):], "\x00"))
}

// Addr returns the gossip address of a memnet host, for Config.Join.
func Addr(host string, port int) string {
	ip, err := memIP(host)
	if err != nil {
		return net.JoinHostPort(host, strconv.Itoa(port))
	}
	return net.JoinHostPort(ip.String(), strconv.Itoa(port))
}

type packet = memberlist.Packet

// Transport carries gossip over a memnet network. It implements memberlist.Transport.
type Transport struct {
	host    *memnet.Host
	port    int
	conns   net.PacketConn
	streams net.Listener
	packets chan *packet
	stream  chan net.Conn
	closing chan struct{}
	once    sync.Once
	loops   sync.WaitGroup

	inPackets, inStreams atomic.Int64 // bytes sent
}

// NewTransport listens for gossip on a memnet host. Members.Run calls Shutdown, which
// ends its goroutines.
func NewTransport(h *memnet.Host, port int) (*Transport, error) {
	if _, err := memIP(h.Name()); err != nil {
		return nil, err
	}
	conns, err := h.Packets(port)
	if err != nil {
		return nil, err
	}
	streams, err := h.Listen(port)
	if err != nil {
		return nil, errors.Join(err, conns.Close())
	}
	t := &Transport{host: h, port: port, conns: conns, streams: streams,
		packets: make(chan *packet), stream: make(chan net.Conn), closing: make(chan struct{})}
	t.loops.Go(t.readPackets)
	t.loops.Go(t.accept)
	return t, nil
}

func (t *Transport) readPackets() {
	buf := make([]byte, 64<<10)
	for {
		n, from, err := t.conns.ReadFrom(buf)
		if err != nil {
			return
		}
		select {
		case t.packets <- &packet{Buf: bytes.Clone(buf[:n]), From: from, Timestamp: time.Now()}:
		case <-t.closing:
			return
		}
	}
}

func (t *Transport) accept() {
	for {
		conn, err := t.streams.Accept()
		if err != nil {
			return
		}
		select {
		case t.stream <- counted{conn, &t.inStreams}:
		case <-t.closing:
			_ = conn.Close()
			return
		}
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *Transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	ip, err := memIP(t.host.Name())
	return ip, t.port, err
}

func (t *Transport) named(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return net.JoinHostPort(memName(host), port)
}

// WriteTo implements memberlist.Transport.
func (t *Transport) WriteTo(b []byte, addr string) (time.Time, error) {
	n, err := t.conns.WriteTo(b, memAddr(t.named(addr)))
	t.inPackets.Add(int64(n))
	return time.Now(), err
}

type memAddr string

func (memAddr) Network() string  { return "udp" }
func (a memAddr) String() string { return string(a) }

// PacketCh implements memberlist.Transport.
func (t *Transport) PacketCh() <-chan *packet { return t.packets }

// DialTimeout implements memberlist.Transport.
func (t *Transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.Dial(ctx, addr)
}

// LookupIP returns the address that stands for a host name.
func (t *Transport) LookupIP(host string) (net.IP, error) { return memIP(host) }

// Dial is DialTimeout with a context.
func (t *Transport) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := t.host.Dial(ctx, "tcp", t.named(addr))
	if err != nil {
		return nil, err
	}
	return counted{conn, &t.inStreams}, nil
}

// Sent returns the bytes that were sent in packets and in streams, without the headers of IP, UDP and TCP.
func (t *Transport) Sent() (packets, streams int64) { return t.inPackets.Load(), t.inStreams.Load() }

// counted is a stream that counts the bytes that are written to it.
type counted struct {
	net.Conn
	sent *atomic.Int64
}

func (c counted) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.sent.Add(int64(n))
	return n, err
}

// StreamCh implements memberlist.Transport.
func (t *Transport) StreamCh() <-chan net.Conn { return t.stream }

// Shutdown implements memberlist.Transport.
func (t *Transport) Shutdown() error {
	t.once.Do(func() {
		close(t.closing)
		// If the host has crashed they are closed already.
		_ = t.conns.Close()
		_ = t.streams.Close()
	})
	t.loops.Wait()
	return nil
}
