// Package memnet simulates a network in memory: hosts with listeners, streams and
// datagrams, and links that can be slow, lossy, cut and healed. Hosts can crash and
// restart.
//
// It is made for whole clusters in a testing/synctest bubble: it starts no goroutines,
// and all waits are on channels and the bubble's clock. It behaves like TCP and UDP in
// all respects that matter to a cluster: a cut link causes no error but silence, written
// data is delivered after the link heals, and a machine that lost power leaves half-open
// connections behind.
package memnet

import (
	"math/rand/v2"
	"sync"
	"time"
)

// Net is one network. Its methods are safe for concurrent use and take effect before they
// return.
type Net struct {
	mu      sync.Mutex // guards all fields of the Net, its hosts and their connections; never held while waiting
	rand    *rand.Rand
	hosts   map[string]*Host
	links   map[way]link
	changed signal // a link, a host or a listener has changed; used by Dial
	dropped int
}

// way is one direction between two hosts.
type way struct{ from, to string }

type link struct {
	cut           bool
	delay, jitter time.Duration
	loss          float64
}

// New returns a network without hosts. seed determines its random values for jitter and
// loss. Generate it outside a bubble: inside, the clock always has the same start.
func New(seed uint64) *Net {
	return &Net{
		rand:  rand.New(rand.NewPCG(seed, seed^0x9e3779b97f4a7c15)),
		hosts: make(map[string]*Host),
		links: make(map[way]link),
	}
}

// Host returns the host with this name and creates it at the first call. Its address is
// "name:port".
func (n *Net) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[name]
	if h == nil {
		h = &Host{
			net: n, name: name, nextPort: firstFreePort,
			listeners: make(map[int]*listener),
			packets:   make(map[int]*packetConn),
			conns:     make(map[*conn]struct{}),
		}
		n.hosts[name] = h
	}
	return h
}

// Cut blocks all traffic between a and b. Nothing fails at once: datagrams are lost, and
// streams continue once the link heals.
func (n *Net) Cut(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut(way{a, b})
	n.cut(way{b, a})
}

// CutOneWay blocks traffic from one host to another, but not in the other direction.
func (n *Net) CutOneWay(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut(way{from, to})
}

// Partition cuts all links between hosts of different sides.
func (n *Net) Partition(sides ...[]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, side := range sides {
		for j, other := range sides {
			if i == j {
				continue
			}
			for _, from := range side {
				for _, to := range other {
					n.cut(way{from, to})
				}
			}
		}
	}
}

// Isolate cuts all links of the host.
func (n *Net) Isolate(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.hosts {
		n.cut(way{host, other})
		n.cut(way{other, host})
	}
}

// Heal ends the cuts between a and b. Delay and loss remain.
func (n *Net) Heal(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heal(way{a, b})
	n.heal(way{b, a})
}

// HealAll ends all cuts. Delays and losses remain.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for w := range n.links {
		n.heal(w)
	}
}

// Reset removes all cuts, losses and delays.
func (n *Net) Reset() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for w, l := range n.links {
		n.links[w] = link{cut: l.cut}
		n.heal(w)
	}
}

// Delay delays all traffic between a and b by d plus up to jitter, in each direction.
// Streams keep their order, datagrams may not.
func (n *Net) Delay(a, b string, d, jitter time.Duration) {
	n.each(a, b, func(l *link) { l.delay, l.jitter = d, jitter })
}

// Loss drops each datagram between a and b with probability p. Streams lose no data, but
// their retransmissions take time.
func (n *Net) Loss(a, b string, p float64) {
	n.each(a, b, func(l *link) { l.loss = p })
}

// Dropped returns the number of datagrams, writes to streams and dials that did not get
// through. Tests use it to check that a fault had an effect.
func (n *Net) Dropped() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dropped
}

func (n *Net) each(a, b string, change func(*link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range []way{{a, b}, {b, a}} {
		l := n.links[w]
		change(&l)
		n.links[w] = l
	}
}

// cut drops the data in transit: streams will retransmit it, datagrams are lost.
func (n *Net) cut(w way) {
	if w.from == w.to || n.links[w].cut {
		return
	}
	l := n.links[w]
	l.cut = true
	n.links[w] = l
	if to := n.hosts[w.to]; to != nil {
		for c := range to.conns {
			if c.remote.host == w.from {
				c.in.hold(time.Now())
			}
		}
		for _, p := range to.packets {
			n.dropped += p.forget(w.from, time.Now())
		}
	}
	n.changed.fire()
}

func (n *Net) heal(w way) {
	l := n.links[w]
	if !l.cut {
		return
	}
	l.cut = false
	n.links[w] = l
	if to := n.hosts[w.to]; to != nil {
		for c := range to.conns {
			if c.remote.host == w.from {
				n.resend(c.in)
			}
		}
	}
	n.changed.fire()
}

// resend delivers the data that was held back by a cut.
func (n *Net) resend(p *pipe) {
	for i := range p.segments {
		if s := &p.segments[i]; s.held {
			s.held = false
			s.at = p.inOrder(time.Now().Add(n.transit(p.way)))
		}
	}
	p.changed.fire()
}

// transit returns a random transit time for w, without loss.
func (n *Net) transit(w way) time.Duration {
	l := n.links[w]
	d := l.delay
	if l.jitter > 0 {
		d += time.Duration(n.rand.Int64N(int64(l.jitter)))
	}
	return d
}

func (n *Net) lost(w way) bool {
	p := n.links[w].loss
	return p > 0 && n.rand.Float64() < p
}

// signal wakes all waiting goroutines. Its channel is created on demand, so that it costs
// nothing if none waits.
type signal struct{ ch chan struct{} }

// wait returns a channel that is closed by the next call of fire.
func (s *signal) wait() <-chan struct{} {
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) fire() {
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// wake is what a goroutine waits for: one of the channels, or a time (zero: never).
type wake struct {
	a, b <-chan struct{}
	at   time.Time
}

func (w *wake) sleep() {
	var timeout <-chan time.Time
	if !w.at.IsZero() {
		left := time.Until(w.at)
		if left <= 0 {
			return // no timer that is already due, see Host.dial
		}
		timer := time.NewTimer(left)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-w.a:
	case <-w.b:
	case <-timeout:
	}
}

// earlier returns the earlier of two times; zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
