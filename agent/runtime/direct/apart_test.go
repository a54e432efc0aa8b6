//go:build full

package direct_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/docker/docker/client"
	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"ecs/test/images"
)

// apartVar names the test that runs in the network namespace of its own engine.
const apartVar = "ECS_TEST_APART"

// ownEngine starts an engine for the test in a new network namespace and returns its
// directory. args are further arguments of test/scripts/setup/current-engine.sh, and before are
// words in front of that command. Everything is removed at the end of the test.
func ownEngine(t *testing.T, before []string, args ...string) string {
	t.Helper()
	engine(t) // fails if this machine has no engine
	if os.Geteuid() != 0 {
		t.Skip("needs root to start its own engine")
	}
	script, err := filepath.Abs("../../../test/scripts/setup/current-engine.sh")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "ecse") // short: it holds sockets
	if err == nil {
		err = os.Chmod(dir, 0o711) // for engines with userns-remap
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if out, err := exec.Command(script, "down", dir).CombinedOutput(); err != nil {
			t.Errorf("remove the test's engine: %v: %s", err, out)
		}
	})
	command := append(append(before, script, "up", dir), args...)
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(command, " "), err, out)
	}
	return dir
}

// apart runs the calling test again in the network namespace of its own engine, and
// reports whether this is that run. There the test can change interfaces and firewall
// rules without side effects.
func apart(t *testing.T, args ...string) bool {
	t.Helper()
	if os.Getenv(apartVar) == t.Name() {
		return true
	}
	dir := ownEngine(t, nil, args...)
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	again := exec.Command(filepath.Join(dir, "enter"), program, "-test.run=^"+t.Name()+"$", "-test.v")
	again.Env = append(os.Environ(), apartVar+"="+t.Name())
	out, err := again.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("in its own network namespace: %v\n%s", err, out)
	}
	return false
}

// clientAt returns a client of a test's own engine, which has the test images.
func clientAt(t *testing.T, host string) *client.Client {
	t.Helper()
	c, err := client.NewClientWithOpts(client.WithHost(host), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := images.Ensure(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return c
}

// The network that lan sets up.
const (
	ownAddress = "10.77.0.2"
	neighbour  = "10.77.0.1" // in the machine's subnet, and its default gateway
	uplinkSize = 1400
)

// lan gives this network namespace an uplink to a neighbour, which listens on port 80.
// Both answer DNS queries for one name each: own.test and neighbour.test.
func lan(t *testing.T) {
	t.Helper()
	thread, made, end := make(chan int), make(chan struct{}), make(chan struct{})
	ended := make(chan struct{})
	go func() { // no UnlockOSThread: the namespace ends with its thread
		defer close(ended)
		runtime.LockOSThread()
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Error(err)
		}
		thread <- unix.Gettid()
		<-made
		for _, command := range []string{"ip link set lo up", "ip addr add " + neighbour + "/24 dev eth0", "ip link set eth0 up"} {
			sh(t, command)
		}
		web, err := net.Listen("tcp", neighbour+":80")
		if err != nil {
			t.Error(err)
		}
		stop := answer(t, neighbour, "neighbour.test.")
		made <- struct{}{}
		<-end
		stop()
		web.Close()
	}()
	t.Cleanup(func() { close(end); <-ended })
	sh(t, "ip link add eth0 mtu "+itoa(uplinkSize)+" type veth peer name eth0 netns "+itoa(<-thread))
	sh(t, "ip addr add "+ownAddress+"/24 dev eth0")
	sh(t, "ip link set eth0 up")
	made <- struct{}{}
	<-made
	sh(t, "ip route add default via "+neighbour)
	t.Cleanup(answer(t, ownAddress, "own.test."))
	reachable(t, neighbour+":80")
}

// answer answers DNS queries for one name and refuses all others.
func answer(t *testing.T, address, name string) (stop func()) {
	t.Helper()
	conn, err := net.ListenPacket("udp", address+":53")
	if err != nil {
		t.Error(err)
		return func() {}
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		buf := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			q := m.Questions[0]
			m = dnsmessage.Message{Header: dnsmessage.Header{ID: m.ID, Response: true, RecursionAvailable: true}, Questions: m.Questions}
			switch {
			case q.Name.String() != name:
				m.RCode = dnsmessage.RCodeRefused
			case q.Type == dnsmessage.TypeA:
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 1},
					Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}}
			}
			if packed, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(packed, from)
			}
		}
	}()
	return func() { conn.Close(); <-ended }
}
