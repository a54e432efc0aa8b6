package allowlist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"ecs/internal/task"
)

func get(host string) string { return "GET / HTTP/1.1\r\nHost: " + host + "\r\n\r\n" }

func TestOnlyAllowedNamesAreLookedUp(t *testing.T) {
	w := newWorld(t)
	b := w.task("good.test", "*.wild.test")
	for _, c := range [][2]string{{"GOOD.tEst", "203.0.113.1"}, {"a.b.wild.test", "203.0.113.2"}, {"missing.wild.test", "no such host"},
		{"wild.test", "no such host"}, {"secret.good.test", "no such host"}, {"notwild.test", "no such host"}} {
		if got := b.lookUp(c[0]); got != c[1] {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
	if found, err := b.resolver().LookupTXT(t.Context(), "data.evil.test."); err == nil {
		t.Errorf("got the text %q of a name that is not allowed", found)
	}
	if _, _, err := b.resolver().LookupSRV(t.Context(), "http", "tcp", "good.test."); err == nil || b.lookUp("app.localhost") != "127.0.0.1" {
		t.Errorf("apt's query has ended with %v, and app.localhost is %s", err, b.lookUp("app.localhost"))
	}
	if got, want := w.questions(), "good.test. a.b.wild.test. missing.wild.test."; got != want {
		t.Errorf("the name server was asked for %q, want %q", got, want)
	}
	b.wantRefused("missing.wild.test no_such_host", "wild.test not_listed", "secret.good.test not_listed", "notwild.test not_listed", "data.evil.test not_listed")
}

func TestRecordsThatLeadToServersAreAnswered(t *testing.T) {
	r := newWorld(t).task("*.test").resolver()
	_, services, err := r.LookupSRV(t.Context(), "mongodb", "tcp", "good.test.")
	// The TXT record is too long for UDP, so this lookup also tests DNS over TCP.
	texts, mail := must(r.LookupTXT(t.Context(), "good.test.")), must(r.LookupMX(t.Context(), "good.test."))
	if must(services, err)[0].Port != 27017 || len(texts[0]) != 800 || mail[0].Host != "mail.test." {
		t.Errorf("got %v, %q and %v", services[0], texts, mail[0])
	}
}

func TestTheProxyConnectsToWhatItHasResolvedItself(t *testing.T) {
	w := newWorld(t)
	b, hello := w.task("good.test"), string(split(clientHello("Good.Test"), 7))
	program := b.dial("203.0.113.66:443")
	for i := range len(hello) {
		program.say(hello[i : i+1])
	}
	w.accept().hear(hello).say("welcome")
	program.hear("welcome")
	b.dial("203.0.113.66:80").say(get("GOOD.test.:80"))
	w.accept().hear(get("GOOD.test.:80"))
	w.wantDials("203.0.113.1:443", "203.0.113.1:80")
}

func TestOtherSitesAtAnAllowedAddressAreRefused(t *testing.T) {
	w := newWorld(t)
	b := w.task("good.test")
	at := b.lookUp("good.test")
	b.dial(at + ":443").say(string(clientHello("other.test"))).hear(string(alertAccessDenied))
	b.dial(at + ":443").say(string(clientHello(""))).hear(string(alertAccessDenied))
	b.dial(at + ":80").say(get(at)).hear("HTTP/1.1 403")
	b.dial(at + ":80").say("SSH-2.0-x\r\n").hear("HTTP/1.1 403")
	b.wantNoConnection(at + ":22")
	w.wantDials()
	b.wantRefused("other.test not_listed", at+":443 no_name", at+":80 not_listed", at+":80 no_name", "good.test:22 not_listed")
}

func TestEachRequestOfAConnectionIsChecked(t *testing.T) {
	w := newWorld(t)
	post := "POST /100% HTTP/1.1\r\nhOsT: good.test\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n"
	program := w.task("good.test", "*.wild.test").dial("203.0.113.1:80").say(post)
	const goOn = "HTTP/1.1 100 Continue\r\n\r\n"
	host := w.accept().hear(post).say(goOn)
	program.hear(goOn)
	for _, part := range []string{"2\r\nhi\r\n", "0\r\nSum: 1\r\n\r\n", get("good.test")} {
		program.say(part)
		host.hear(part)
	}
	host.say(reply("posted") + reply("first"))
	program.hear(reply("posted") + reply("first")).say(get("a.b.wild.test"))
	host.wantEOF().Close()
	host = w.accept().hear(get("a.b.wild.test")).say(reply("second"))
	program.hear(reply("second")).say(get("other.test"))
	host.wantEOF().Close()
	if got := string(must(io.ReadAll(program.hear("HTTP/1.1 403")))); !strings.Contains(got, "--allow-host other.test") {
		t.Errorf("the refusal does not name the flag: %q", got)
	}
	w.wantDials("203.0.113.1:80", "203.0.113.2:80")
}

func TestChecksEndOnlyWhenTheServerAgreesToAWebSocket(t *testing.T) {
	w := newWorld(t)
	b, upgrade := w.task("good.test"), "GET / HTTP/1.1\r\nHost: good.test\r\nUpgrade: WebSocket\r\n\r\n"
	program := b.dial("203.0.113.1:80").say(upgrade + "\x81\x00")
	host := w.accept().hear(upgrade).say("HTTP/1.1 101 Yes\r\n\r\n").hear("\x81\x00")
	program.hear("HTTP/1.1 101 Yes").CloseWrite()
	host.wantEOF()

	program = b.dial("203.0.113.1:80").say(upgrade + get("other.test"))
	w.accept().hear(upgrade).say("HTTP/1.1 204 No\r\n\r\n").wantEOF().Close()
	program.hear("HTTP/1.1 204 No\r\n\r\nHTTP/1.1 403")

	b.dial("203.0.113.1:80").say(strings.Replace(upgrade, "WebSocket", "h2c", 1))
	w.accept().hear(get("good.test"))
}

func TestDeniedAddressesAreNeverDialed(t *testing.T) {
	w := newWorld(t)
	b := w.task("metadata.test", "mixed.test", "10.0.0.0/8")
	if denied, mixed := b.lookUp("metadata.test"), b.lookUp("mixed.test"); denied != "no such host" || mixed != "203.0.113.3" {
		t.Errorf("got the addresses %q and %q", denied, mixed)
	}
	b.dial("203.0.113.1:80").say(get("metadata.test")).hear("HTTP/1.1 403")
	b.wantNoConnection("10.0.0.1:5432")
	w.task("*").wantNoConnection("10.0.0.1:80")
	w.wantDials()
	b.wantRefused("metadata.test denied_address", "10.0.0.1:5432 denied_address")
}

func TestTheOwnMachineHasItsOwnReason(t *testing.T) {
	w := newWorld(t)
	b := w.task("own.test", ownMachine+":5432")
	if got := b.lookUp("own.test"); got != "no such host" {
		t.Errorf("got the address %q", got)
	}
	b.wantNoConnection(ownMachine + ":5432")
	w.wantDials()
	b.wantRefused("own.test local_address", ownMachine+":5432 local_address")
}

func TestAServerMaySpeakFirstAndEachSideMayEndAlone(t *testing.T) {
	w := newWorld(t)
	b := w.task("failover.test:22")
	b.lookUp("failover.test")
	program := b.dial("203.0.113.99:22")
	host := w.accept().say("SSH-2.0")
	program.hear("SSH-2.0").CloseWrite()
	last := strings.Repeat("x", 300<<10)
	host.wantEOF().say(last).Close()
	program.hear(last).wantEOF()
	w.wantDials("203.0.113.99:22", "203.0.113.4:22")
	b.wantRefused()
}

func TestAResetArrivesAsAReset(t *testing.T) {
	w := newWorld(t)
	b := w.task("203.0.113.0/24")
	for first := range 2 {
		ends := []end{b.dial("203.0.113.1:9000").say("a"), w.accept().hear("a")}
		ends[first].say("part").SetLinger(0)
		ends[first].Close()
		ends[1-first].hear("part").wantReset()
	}
}

func TestOnlyTCPOverIPv4Works(t *testing.T) {
	b := newWorld(t).task("*")
	local := must(inside(b.ns, func() (net.PacketConn, error) { return net.ListenPacket("udp4", ":443") }))
	defer local.Close()
	quic := must(b.tryDial("udp4", "203.0.113.1:443"))
	defer quic.Close()
	quic.SetDeadline(deadline())
	must(quic.Write([]byte("initial")))
	if _, err := quic.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("UDP: got %v, want a refusal", err)
	}
	if _, err := b.tryDial("tcp6", "[2001:db8::1]:443"); err == nil || os.IsTimeout(err) {
		t.Errorf("IPv6: got %v, want a refusal", err)
	}
}

func TestATaskHasOneAddressBesidesThoseOfLoopback(t *testing.T) {
	b := newWorld(t).task()
	for name, want := range map[string]string{"eth0": "[192.0.0.2/32]", "peer0": "[]"} {
		link := must(inside(b.ns, func() (*net.Interface, error) { return net.InterfaceByName(name) }))
		if got := fmt.Sprint(must(inside(b.ns, link.Addrs))); got != want || link.Flags&net.FlagUp == 0 {
			t.Errorf("%s has the addresses %s and the flags %s, want it up with %s", name, got, link.Flags, want)
		}
	}
}

func TestATaskKeepsItsOwnPorts(t *testing.T) {
	w := newWorld(t)
	b := w.task("*")
	own := must(inside(b.ns, func() (*net.TCPListener, error) { return net.ListenTCP("tcp4", &net.TCPAddr{Port: 80}) }))
	defer own.Close()
	own.SetDeadline(deadline())
	b.dial("203.0.113.1:80").say("out")
	w.accept().hear("out")
	for _, address := range []string{"127.0.0.1:80", "192.0.0.2:80"} {
		b.dial(address).say("in")
		w.own(must(own.AcceptTCP())).hear("in")
	}
}

func TestAChangeResetsWhatItForbidsAndOutlastsTheAgent(t *testing.T) {
	w := newWorld(t)
	b := w.task("good.test:22", "203.0.113.7")
	kept, keptHost := b.dial(b.lookUp("good.test")+":22"), w.accept()
	cut, cutHost := b.dial("203.0.113.7:22").say("a"), w.accept().hear("a")
	b.lookUp("other.test")
	if err := errors.Join(b.SetHosts(2, []string{"good.test:22", "other.test"}), b.SetHosts(1, []string{"*"})); err != nil {
		t.Fatal(err)
	}
	cut.wantReset()
	cutHost.wantReset()
	kept.say("still")
	keptHost.hear("still")
	b.lookUp("evil.test")

	b.Close()
	kept.wantReset()
	if _, err := b.tryDial("tcp4", "203.0.113.1:22"); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("without an agent: got %v, want a refusal", err)
	}
	b.start()
	b.dial("203.0.113.1:22").say("remembered")
	w.accept().hear("remembered")
	b.wantNoConnection("203.0.113.7:22")
	b.wantRefused("evil.test not_listed", "203.0.113.7:22 not_listed")
}

func TestTheLastWordsOfAProgramArrive(t *testing.T) {
	w := newWorld(t)
	for range 10 {
		b := w.task("203.0.113.1")
		b.dial("203.0.113.1:9000").say("result").Close()
		b.dial("203.0.113.2:80").say(get("late.test")).Close()
		b.Drain()
		b.wantRefused("late.test not_listed")
		b.Close()
		w.accept().hear("result").wantEOF()
	}
}

func TestATaskWithTooManyConnectionsLeavesRoomForOthers(t *testing.T) {
	w := newWorld(t)
	w.service.pools.connections = newPool(16, maxConnections)
	greedy := w.task("*")
	for range 8 {
		greedy.dial("203.0.113.1:9000")
		w.accept()
	}
	greedy.wantNoConnection("203.0.113.1:9000")
	greedy.wantRefused("203.0.113.1:9000 too_many_connections")
	w.task("*").dial("203.0.113.1:9000").say("mine")
	w.accept().hear("mine")
}

func TestAnOwnerWithManyTasksLeavesRoomForOthers(t *testing.T) {
	p := newPool(400, 10)
	for range 100 {
		s := share{pool: p, owner: "greedy"}
		for s.take() {
			if s.held > 10 {
				t.Fatalf("a task has %d slots", s.held)
			}
		}
	}
	if other := (share{pool: p, owner: "other"}); p.free != 100 || !other.take() {
		t.Errorf("%d slots are free, want 100 that another owner can take", p.free)
	}
}

func TestOnlyTheLastRefusalsAreKept(t *testing.T) {
	p := newPolicy(State{}, nil)
	for i := range 100 {
		_, _ = p.refuse(fmt.Sprint("h", i), task.HostNotListed), p.refuse("again", task.HostNotListed)
	}
	if got := p.state().Refused; len(got) != 32 || got[0].Host != "h69" || got[31].Host != "again" {
		t.Errorf("got %v", got)
	}
}

func TestANamespaceWithAWayOutIsRefused(t *testing.T) {
	ns := newNamespace(t)
	if err := Probe(); err != nil {
		t.Errorf("the probe has failed: %v", err)
	}
	if _, err := inside(ns, func() (any, error) { return nil, enter(ns) }); err == nil {
		t.Error("the thread's own namespace was taken for that of a container")
	}
	_, err := inside(ns, func() (any, error) {
		pair := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", Flags: net.FlagUp}, PeerName: "peer"}
		return nil, errors.Join(netlink.LinkAdd(pair), redirect())
	})
	if !strings.Contains(fmt.Sprint(err), "has the link eth0") {
		t.Errorf("got %v, want a refusal because of the link", err)
	}
}

func TestAnOwnerCannotUseUpThePortsForAHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiters, host, made := newOwnerLimiters(), netip.MustParseAddrPort("203.0.113.1:443"), 0
		for began := time.Now(); time.Since(began) < time.Minute && made < 28_000; made++ {
			must(0, limiters.awaitDial(t.Context(), "greedy", host))
		}
		began := time.Now()
		if must(0, limiters.awaitDial(t.Context(), "other", host)); made > 21_000 || time.Since(began) > 0 {
			t.Errorf("one owner has made %d connections in a minute, and another has waited for %s", made, time.Since(began))
		}
	})
}

func TestEachLookupGoesOnToTheNextNameServer(t *testing.T) {
	alive := must(net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	at := netip.MustParseAddrPort(alive.LocalAddr().String())
	p := NewService(Config{Resolver: &fakeResolver{}}).Serve(nil, "team", State{Allowed: []string{"*"}}, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var server, lookups sync.WaitGroup
	server.Go(func() { p.nameServer.serveDatagrams(ctx, alive) })
	defer func() { cancel(); alive.Close(); server.Wait(); p.Close() }()
	resolver := NewResolver([]netip.AddrPort{netip.AddrPortFrom(at.Addr().Next(), at.Port()), at})
	for range 20 {
		lookups.Go(func() {
			ctx, cancel := lookupContext(ctx)
			defer cancel()
			if _, err := resolver.LookupMX(ctx, "good.test."); err != nil {
				t.Error(err)
			}
		})
	}
	lookups.Wait()
}
