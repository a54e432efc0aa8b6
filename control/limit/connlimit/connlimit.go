// Package connlimit limits the number of unauthenticated connections. It closes none
// itself and starts no goroutine.
package connlimit

import (
	"container/list"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Set holds the connections that are not authenticated yet. Its methods are safe for
// concurrent use.
type Set struct {
	limit, most int
	grace       time.Duration

	mu    sync.Mutex
	conns map[net.Conn]place
	froms map[string]*list.List // of net.Conn, oldest first; none is empty
}

type place struct {
	from  string
	at    *list.Element
	since time.Time
}

// New returns an empty set with the given connection limit. A limit below 1 counts as 1.
func New(limit int) *Set { return NewWithGrace(limit, limit, 0) }

// NewWithGrace is like New, but tolerates bursts. Above the limit, the set evicts only connections that are older than the grace period,
// until it reaches the hard maximum in the parameter most.
func NewWithGrace(limit, most int, grace time.Duration) *Set {
	limit = max(limit, 1)
	return &Set{limit: limit, most: max(limit, most), grace: grace, conns: make(map[net.Conn]place), froms: make(map[string]*list.List)}
}

// Add adds a connection. If the set was full, Add evicts connections and returns them for the caller to close. It always evicts the oldest
// connection of the network that has the most. So a client that opens thousands of connections displaces only its own connections, and other
// clients have time to authenticate.
func (s *Set) Add(c net.Conn) (evicted []net.Conn) {
	from, now := Network(c.RemoteAddr().String()), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.conns) >= s.limit {
		oldest := s.oldestOfLargest()
		if len(s.conns) < s.most && now.Sub(s.conns[oldest].since) < s.grace {
			break
		}
		s.forget(oldest)
		evicted = append(evicted, oldest)
	}
	l := s.froms[from]
	if l == nil {
		l = list.New()
		s.froms[from] = l
	}
	s.conns[c] = place{from, l.PushBack(c), now}
	return evicted
}

// oldestOfLargest returns the oldest connection of the network with the most connections; ties are broken arbitrarily. It scans all
// networks, of which there are at most as many as connections.
func (s *Set) oldestOfLargest() net.Conn {
	var largest *list.List
	for _, l := range s.froms {
		if largest == nil || l.Len() > largest.Len() {
			largest = l
		}
	}
	return largest.Front().Value.(net.Conn)
}

// Forget removes a connection that was authenticated or has ended. It does nothing if the
// connection is not in the set.
func (s *Set) Forget(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(c)
}

func (s *Set) forget(c net.Conn) {
	p, ok := s.conns[c]
	if !ok {
		return
	}
	delete(s.conns, c)
	l := s.froms[p.from]
	if l.Remove(p.at); l.Len() == 0 {
		delete(s.froms, p.from)
	}
}

// Len returns the number of connections.
func (s *Set) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Network returns the unit for which an address (host:port or a host) is counted: its
// IPv4 address, or the /64 that one IPv6 subscriber has. Anything else is returned
// unchanged.
func Network(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	addr = addr.Unmap().WithZone("")
	if addr.Is4() {
		return addr.String()
	}
	prefix, _ := addr.Prefix(64) // can't fail: every IPv6 address has 64 bits
	return prefix.String()
}
