package allowlist

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	dns "golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"ecs/internal/task"
)

func TestQueriesForBothKindsOfAddressFailAlike(t *testing.T) {
	b := newWorld(t).task("*.test")
	for _, c := range []struct {
		name string
		want dns.RCode
	}{{"failing.test.", dns.RCodeServerFailure}, {"missing.test.", dns.RCodeNameError}, {"good.test.", dns.RCodeSuccess}} {
		for _, kind := range []dns.Type{dns.TypeAAAA, dns.TypeA} {
			if records, got := b.nameServer.find(t.Context(), dns.Question{Name: dns.MustNewName(c.name), Type: kind}); got != c.want || kind == dns.TypeAAAA && records != nil {
				t.Errorf("%s %s: got %s and %v, want %s", c.name, kind, got, records, c.want)
			}
		}
	}
	b.wantRefused("failing.test dns_failed", "missing.test no_such_host")
}

func TestAHostThatIsDownIsRecordedWithTheCause(t *testing.T) {
	for cause, reason := range map[error]string{unix.ECONNREFUSED: "connection_refused", os.ErrDeadlineExceeded: "timed_out",
		unix.EHOSTUNREACH: "unreachable", unix.ENETUNREACH: "unreachable"} {
		w := newWorld(t)
		w.service.dial = func(context.Context, *net.Dialer, netip.AddrPort) (*net.TCPConn, error) {
			return nil, &net.OpError{Err: cause}
		}
		named, all := w.task("failover.test"), w.task("*")
		named.dial("203.0.113.4:80").say(get("failover.test")).wantReset()
		named.dial("203.0.113.4:443").say(string(clientHello("failover.test"))).wantReset()
		named.wantRefused("failover.test:80 "+reason, "failover.test:443 "+reason)
		all.wantNoConnection(all.lookUp("good.test") + ":22")
		all.wantNoConnection("203.0.113.7:22")
		all.wantRefused("good.test:22 "+reason, "203.0.113.7:22 "+reason)
	}
}

func TestASilentHostIsRecordedIfItsProgramEndsFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.service.dial = func(ctx context.Context, _ *net.Dialer, _ netip.AddrPort) (*net.TCPConn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	b := w.task("failover.test")
	b.dial("203.0.113.4:80").say(get("failover.test")).Close()
	b.Drain()
	b.wantRefused("failover.test:80 timed_out")
}

func TestASlowHostIsReportedOnlyUntilItAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPolicy(State{}, nil)
		p.trackPending("abandoned.test", task.HostTimedOut)(context.Canceled)
		end, early := p.trackPending("slow.test", task.HostTimedOut), p.refusedHosts()
		time.Sleep(time.Second)
		late := p.refusedHosts()
		if end(nil); len(early) != 0 || len(late) != 1 || len(p.refusedHosts()) != 0 {
			t.Errorf("got %v, then %v, and at last %v", early, late, p.refusedHosts())
		}
	})
}

func TestDeadLinksDoNotHideARefusal(t *testing.T) {
	p := newPolicy(State{Refused: []Refusal{{Host: "first", Reason: task.HostNotListed}}}, nil)
	for i := range 100 {
		_ = p.refuse(fmt.Sprint("h", i), task.HostNotFound)
	}
	if got := p.refusedHosts(); len(got) != 32 || got[0].Host != "first" || got[31].Host != "h99" {
		t.Errorf("got %v", got)
	}
}
