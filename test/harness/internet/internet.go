// Package internet gives tests a small internet for their tasks: a network namespace with a name server and web
// servers, which record what reaches them. It needs root.
//
// The namespace has no route onwards. Several can exist at once, and the kernel removes each with its process.
package internet

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/vishvananda/netns"
)

// The names that exist. The names below them have the same addresses, except for those of the next group.
const (
	Site      = "site.test"      // at Addr
	Neighbour = "neighbour.test" // also at Addr, as on a content delivery network
	Other     = "other.test"     // at OtherAddr
)

// The names for which the name server gives no address.
const (
	Missing  = "missing." + Site  // NXDOMAIN
	Empty    = "empty." + Site    // an answer without records
	Failing  = "failing." + Site  // SERVFAIL
	Refusing = "refusing." + Site // REFUSED
	Silent   = "silent." + Site   // no answer
)

// Internet is one namespace with its servers, which listen on all of its addresses.
type Internet struct {
	// Subnet is reserved for benchmarks (RFC 2544). It is not public, so tasks reach it only with AgentSettings.
	Subnet          netip.Prefix
	Addr, OtherAddr netip.Addr
	Addr6           netip.Addr // no name has it; invalid if this machine has no IPv6
	NameServer      netip.AddrPort
	// CA is the certificate, as PEM, of the authority of port 443. It covers the three names, the names directly below
	// them, Addr and OtherAddr.
	CA []byte
	// Mux serves the ports 80, 443 and 8080, and a test may add to it. /bytes/N answers with N bytes, /endless with a
	// line every 10 ms, and all other paths with "hello from HOST\n".
	Mux *http.ServeMux

	// Queries has the name of each question, in lower case and without the final dot.
	Queries Log
	// Connections has the server's ADDRESS:PORT of each accepted connection.
	Connections Log
	// Requests has the URL of each request, such as https://site.test/path.
	Requests Log

	caFile    string
	namespace netns.NsHandle
	closers   []func() error
	servers   sync.WaitGroup
}

// Start makes an internet. Close it after the agents that use it have ended.
func Start() (*Internet, error) {
	in := &Internet{}
	for _, step := range []func() error{in.makeNamespace, in.connect, in.serveNames, in.serveWeb, in.writeCA} {
		if err := step(); err != nil {
			return nil, errors.Join(fmt.Errorf("make an internet for tests: %w", err), in.Close())
		}
	}
	return in, nil
}

// New is Start for one test, which it skips without root. Call it before you start the cluster.
func New(t testing.TB) *Internet {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("it needs root to make a network namespace")
	}
	in, err := Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	})
	return in
}

// Close ends the servers and removes the namespace.
func (in *Internet) Close() (err error) {
	for _, closer := range slices.Backward(in.closers) {
		err = errors.Join(err, closer())
	}
	in.servers.Wait()
	return err
}

// writeCA writes the file for AgentSettings.
func (in *Internet) writeCA() error {
	f, err := os.CreateTemp("", "ecs-internet-*.pem")
	if err != nil {
		return err
	}
	in.caFile, in.closers = f.Name(), append(in.closers, func() error { return os.Remove(f.Name()) })
	_, err = f.Write(in.CA)
	return errors.Join(err, f.Close())
}

// AgentSettings returns lines for an agent's file of settings, with which tasks reach this internet. Those with a list
// of hosts also use its name server, and the agent trusts its authority when it adds headers.
func (in *Internet) AgentSettings() string {
	return fmt.Sprintf("egress_allow: [%q]\nhosts_dns: [%q]\nhosts_ca_file: %q\n", in.Subnet, in.NameServer, in.caFile)
}

// Listen opens another TCP port, whose connections are recorded too. The caller closes it.
func (in *Internet) Listen(port int) (l net.Listener, err error) {
	err = in.Do(func() error {
		l, err = net.Listen("tcp", fmt.Sprint(":", port))
		return err
	})
	if err != nil {
		return nil, err
	}
	return recorder{l, &in.Connections}, nil
}

type recorder struct {
	net.Listener
	log *Log
}

func (r recorder) Accept() (net.Conn, error) {
	conn, err := r.Listener.Accept()
	if err == nil {
		r.log.add(conn.LocalAddr().String())
	}
	return conn, err
}

// Log records events of a server, each before the server answers.
type Log struct {
	mu     sync.Mutex
	events []string
}

func (l *Log) add(event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, event)
}

// Take returns the events since the last call, the oldest first.
func (l *Log) Take() (events []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events, l.events = l.events, nil
	return events
}
