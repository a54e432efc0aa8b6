// Package attack simulates unauthenticated clients that send wrong secrets, or keep
// connections open without sending a complete request.
//
// It uses little CPU, because it runs on the same machine as the measured service: a
// process with one thread that waits for all connections at once. The connections come
// from different addresses of the loopback network, so that the limits per address apply
// as in reality.
package attack

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// The kinds of attack.
const (
	Guess = "guess" // wrong secrets, over persistent connections
	Hold  = "hold"  // an incomplete request, then one byte per second on each connection
)

// Config is one attack.
type Config struct {
	Kind string `json:"kind"`
	Addr string `json:"addr"` // host:port, IPv4
	// From are the source addresses, used in turn.
	From []string `json:"from"`
	// Request is a complete request for Guess, the start of one for Hold.
	Request string `json:"request"`
	// Connections is the maximum number of open connections.
	Connections int `json:"connections"`
	// For Guess, Rate is the number of requests per second on all connections together.
	// Each uses the next connection that is not waiting for an answer; a closed one is
	// opened again. For Hold, it is the maximum number of closed connections that are
	// opened again per second.
	Rate int `json:"rate"`
}

// Done is the result of an attack.
type Done struct {
	Seconds  float64        `json:"seconds"`
	Sent     int64          `json:"sent"`     // requests, or bytes after the start
	Left     int64          `json:"left"`     // requests that were not sent because all connections were waiting
	Opened   int64          `json:"opened"`   // connections
	Held     int64          `json:"held"`     // connections that were open at the end
	Answered int64          `json:"answered"` // requests
	Status   map[string]int `json:"status,omitempty"`
}

func (c Config) check() (to netip.AddrPort, from []netip.Addr, err error) {
	if c.Kind != Guess && c.Kind != Hold {
		return to, nil, fmt.Errorf("unknown kind of attack %q", c.Kind)
	}
	if len(c.From) == 0 || c.Connections < 1 || c.Rate < 1 {
		return to, nil, fmt.Errorf("attack %+v: want addresses, connections and a rate", c)
	}
	if to, err = netip.ParseAddrPort(c.Addr); err != nil || !to.Addr().Is4() {
		return to, nil, fmt.Errorf("attack %s: want an IPv4 address and a port", c.Addr)
	}
	for _, text := range c.From {
		addr, err := netip.ParseAddr(text)
		if err != nil || !addr.Is4() {
			return to, nil, fmt.Errorf("attack from %s: want IPv4 addresses", text)
		}
		from = append(from, addr)
	}
	return to, from, nil
}

// Run attacks until ctx ends. It calls began when all connections are open. For Guess
// this is at once, because they are opened when they are needed.
func Run(ctx context.Context, cfg Config, began func()) (Done, error) {
	l, err := newLoop(cfg)
	if err != nil {
		return Done{}, err
	}
	defer l.close()
	start := time.Now()
	err = l.run(ctx, began)
	l.done.Seconds = time.Since(start).Seconds()
	return l.done, err
}
