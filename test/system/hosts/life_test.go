//go:build full

package hosts

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

// download starts a command that downloads without end, and waits for its first line.
func (b box) download(t *testing.T, name, url string) {
	t.Helper()
	b.start(t, name, "curl -fsSN -o /tmp/"+name+" "+url+"/endless")
	b.stillDownloads(t, name)
}

func (b box) stillDownloads(t *testing.T, name string) {
	t.Helper()
	b.prints(t, "^grows", fmt.Sprintf(": >/tmp/%[1]s; until [ -s /tmp/%[1]s ]; do sleep 0.01; done; echo grows", name))
}

// wasCut checks that a download has ended with an error, so that nobody takes it for complete.
func (b box) wasCut(t *testing.T, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if got, err := b.Wait(ctx, name); err != nil || *got.ExitCode == 0 {
		t.Errorf("the download %s: got %+v, %v, want an exit code other than 0", name, got, err)
	}
}

func change(t *testing.T, s stage) {
	b := s.open(t)
	network := "network " + b.ID()
	b.prints(t, unresolved, "curl -sS site.test")
	s.says(t, 0, "--allow-host site.test", network)
	s.sawNothing(t)

	s.says(t, 0, "", network+" --allow-host site.test:*,kept.site.test")
	if got := b.refusals(t); len(got) > 0 {
		t.Errorf("got the refusals %q of a host that is allowed now", got)
	}
	cut := map[string]string{"http": "http://site.test", "https": "https://site.test", "tcp": "http://site.test:8080"}
	for name, url := range cut {
		b.download(t, name, url)
	}
	b.download(t, "kept", "https://kept.site.test")
	s.says(t, 0, "", network+" --allow-host kept.site.test")
	for name := range cut {
		b.wasCut(t, name)
	}
	b.stillDownloads(t, "kept")

	s.says(t, 0, "", network+" --close")
	b.wasCut(t, "kept")
	s.sawOnlyTheSite(t)
	b.isClosed(t, s)
}

func (b box) isClosed(t *testing.T, s stage) {
	t.Helper()
	b.prints(t, unresolved, "curl -sS site.test")
	b.prints(t, alerted, "curl -sS --connect-to ::$SITE: https://site.test")
	b.prints(t, reset, "curl -sS $SITE:8080")
	s.sawNothing(t)
}

func pause(t *testing.T, s stage) {
	b := s.open(t, "other.test")
	s.says(t, 0, "", "network "+b.ID()+" --allow-host site.test")
	s.says(t, 0, "", "pause "+b.ID())
	s.says(t, 0, "", "resume "+b.ID())
	forks, err := b.Fork(t.Context(), api.ForkRequest{Count: 1})
	must(t, err)
	for _, b := range []box{b, {forks[0]}} {
		b.prints(t, hello, "curl -sS https://site.test")
		b.prints(t, unresolved, "curl -sS other.test")
	}
	must(t, forks[0].Kill(t.Context()))
	s.sawOnlyTheSite(t)

	s.says(t, 0, "", "pause "+b.ID())
	s.says(t, 0, "", "network "+b.ID()+" --close")
	s.says(t, 0, "", "resume "+b.ID())
	b.isClosed(t, s)
}

func killedAgent(t *testing.T, s stage) {
	request := api.TaskRequest{AllowHosts: []string{"site.test:*"}, Lease: api.Duration(time.Minute)}
	open, closed := s.openWith(t, request), s.openWith(t, request)
	s.says(t, 0, "", "network "+closed.ID()+" --close")
	// The programs tell with files how far they are, because no call reaches them. curl exits with 7 while nothing listens.
	closed.start(t, "tries", `while :; do curl -fsm 1 -H Host:site.test $SITE >>/tmp/got
		case $? in 7) touch /tmp/tried ;; 0 | 22) [ -e /tmp/tried ] && touch /tmp/answered ;; esac; sleep 0.01; done`)
	open.start(t, "tries", `curl -sN -o /tmp/first site.test/endless
		for url in site.test other.test {$SITE,$OTHER}:{80,8080}; do curl -sm 1 -H Host:site.test $url & done >/tmp/got; wait
		echo >/dev/udp/$DNS/53; touch /tmp/tried`)
	open.stillDownloads(t, "first")
	s.sawOnlyTheSite(t)
	ofOpen, ofClosed := s.ContainerOf(t, open.ID()), s.ContainerOf(t, closed.ID())

	control, agent := s.Nodes[0], s.Agents()[0]
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	harness.Within(t, 30*time.Second, "the download ends, and both programs try to connect", func() bool {
		return hasFile(ofOpen, "/tmp/tried") && hasFile(ofClosed, "/tmp/tried")
	})
	func() { // The new agent has to know by itself that the list was closed.
		harness.Signal(t, control.PID, syscall.SIGSTOP)
		defer harness.Signal(t, control.PID, syscall.SIGCONT)
		s.Restart(t, agent)
		harness.Within(t, 30*time.Second, "the new agent answers a request", func() bool { return hasFile(ofClosed, "/tmp/answered") })
	}()
	s.Back(t, agent)
	closed.isClosed(t, s)
	for _, b := range []box{open, closed} {
		b.prints(t, "^$", "cat /tmp/got")
	}
	open.prints(t, "^hello", "curl -sS $SITE:8080") // a program may still know the address from the earlier agent
	open.prints(t, `^(hello from site.test\S*\n){3}$`, "curl -sS site.test https://site.test site.test:8080")
	open.prints(t, hello, "curl -sS --interface eth0 site.test")
	open.prints(t, unresolved, "curl -sS other.test")
}

// hasFile looks into a container without its agent. With gVisor, another process than the first one has the files.
func hasFile(c harness.Container, path string) bool {
	return slices.ContainsFunc(append(c.Processes(), fmt.Sprint(c.Init)), func(pid string) bool {
		_, err := os.Stat("/proc/" + pid + "/root" + path)
		return err == nil
	})
}

func flood(t *testing.T, s stage) {
	const mostOpen = 1024 // or fewer on a small machine
	var open, excess atomic.Int64
	s.serve(t, 7000, func(conn net.Conn) {
		if open.Add(1) > mostOpen {
			excess.Add(1)
		}
		_, _ = io.Copy(io.Discard, conn)
		open.Add(-1)
	})
	others := s.withNewKey(t, "--team quiet")
	quiet := others.open(t, "site.test")
	quiet.download(t, "steady", "https://site.test")
	loud := s.withNewKey(t, "--team loud").openWith(t, api.TaskRequest{AllowHosts: []string{"site.test:7000"}, Ulimits: []string{"nofile=4096:4096"}})
	loud.put(t, "testdata/flood.py", "/flood.py")
	before := s.ListNodes(t)[0]
	loud.start(t, "flood", "python3 /flood.py site.test 7000")

	// The long run outlasts two leases, which only heartbeats renew.
	end := time.Now().Add(scale.Of(0, 2*harness.Lease))
	harness.Within(t, 2*time.Minute, "the task reaches its limit", func() bool {
		quiet.prints(t, hello, "curl -sS --max-time 5 site.test")
		return time.Now().After(end) && open.Load() >= 100 && slices.ContainsFunc(loud.refusals(t), func(r string) bool { return strings.HasSuffix(r, api.RefusedTooManyConnections) })
	})
	others.says(t, 0, "^hello", "run --allow-host site.test "+harness.Busybox+" wget -qO- http://site.test")
	quiet.stillDownloads(t, "steady")
	if got, err := loud.Command(t.Context(), "flood"); err != nil || got.ExitCode != nil {
		t.Errorf("the flood has ended: %+v, %v", got, err)
	}
	if after := s.ListNodes(t)[0]; after.Status != "ready" || after.Unfit != "" || after.Epoch != before.Epoch {
		t.Errorf("the node has changed from %+v to %+v", before, after)
	}
	if excess.Load() > 0 {
		t.Errorf("the server got %d connections beyond the first %d", excess.Load(), mostOpen)
	}
	must(t, loud.Kill(t.Context()))
	harness.Within(t, time.Minute, "the connections end with their task", func() bool { return open.Load() == 0 })
}
