//go:build full

package hosts

import (
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// These match the output of curl. None matches a timeout, because a refusal has to be quick.
const (
	hello      = `^hello from site.test\n$`
	unresolved = `^curl: \(6\)`
	forbidden  = `^curl: \(22\).*403`
	alerted    = `^curl: \(35\).*alert`
	reset      = `^curl: \((7|55|56)\)`
)

func entries(t *testing.T, s stage) {
	b := s.open(t, "site.test", "*.deep.site.test:8080")
	b.prints(t, hello, "curl -sS http://site.test")
	b.prints(t, `^hello from site.test\n2$`, "curl -sS -w %{http_version} https://site.test")
	b.prints(t, `^(hello from (?i:site.test).?\n){2}$`, "curl -sS http://SITE.Test. https://SITE.Test.")
	b.prints(t, `^hello from a.b.deep`, "curl -sS a.b.deep.site.test:8080")
	b.prints(t, `^10000000\n$`, "curl -sS {http,https}://site.test/bytes/5000000 | wc -c")
	b.prints(t, forbidden, "curl -fsS a.deep.site.test")
	s.sawOnlyTheSite(t)
	for _, host := range []string{"other.test", "www.site.test", "deep.site.test:8080", "site.test.other.test"} {
		b.prints(t, unresolved, "curl -sS "+host)
	}
	b.prints(t, reset, "curl -sS $OTHER:8080")
	s.sawNothing(t)
	b.wasRefused(t, "other.test not_listed", s.in.OtherAddr.String()+":8080 not_listed")

	s.says(t, 0, "", "network "+b.ID()+" --allow-host "+s.in.Addr.String()+"/32")
	b.prints(t, `^(hello from \S+\n){3}$`, "curl -sS $SITE https://$SITE $SITE:8080")
	b.prints(t, forbidden, "curl -fsS $OTHER")
}

// The connection must go to the address that the agent has found, whatever the program believes.
func forgedAddress(t *testing.T, s stage) {
	b := s.open(t, "site.test:*")
	b.prints(t, `^$`, "echo $OTHER site.test >>/etc/hosts")
	for _, url := range []string{"http://site.test", "https://site.test"} {
		b.prints(t, `^hello from site.test\n`+s.in.OtherAddr.String(), "curl -sS -w %{remote_ip} "+url)
	}
	b.prints(t, reset, "curl -sS site.test:8080")
}

func queries(t *testing.T, s stage) {
	s.serve(t, 53, func(net.Conn) {})
	b := s.open(t, "site.test")
	b.prints(t, "NXDOMAIN", "busybox nslookup secret.other.test")
	b.prints(t, "NXDOMAIN", "busybox nslookup -type=txt secret.site.test")
	b.prints(t, "Server:", "busybox nslookup $OTHER")
	b.prints(t, forbidden, "curl -fsS -H Host:secret.other.test $SITE")
	b.prints(t, alerted, "curl -sS --connect-to ::$SITE: https://secret.other.test")
	b.prints(t, reset, "curl -sS $DNS:53")
	b.prints(t, "refused", "timeout 1 busybox nslookup secret.other.test $DNS")
	s.sawNothing(t)
}

func sharedAddress(t *testing.T, s stage) {
	b := s.open(t, "site.test")
	b.prints(t, s.in.Addr.String()+"$", "curl -sS -w %{remote_ip} site.test") // an invented address would break some programs
	// The second request reuses the connection of the first.
	b.prints(t, `^hello from site.test\n.*neighbour.test.*403 0$`, "curl -sS site.test --next -sS -w '%{http_code} %{num_connects}' -H Host:neighbour.test site.test")
	s.sawOnlyTheSite(t)
	b.prints(t, forbidden, "curl -fsS --connect-to ::$SITE: http://neighbour.test")
	b.prints(t, alerted, "curl -sS --connect-to ::$SITE: https://neighbour.test")
	b.prints(t, forbidden, "curl -fsS -H Host:site.test --request-target http://neighbour.test/ $SITE")
	b.prints(t, alerted, "curl -sS https://$SITE")
	b.prints(t, reset, "curl -sS $SITE:8080")
	s.sawNothing(t)
	b.wasRefused(t, "neighbour.test not_listed", "site.test:8080 not_listed")
}

// The name server's TTL of 0 has passed when the program connects.
func serverSpeaksFirst(t *testing.T, s stage) {
	s.serve(t, 22, func(conn net.Conn) {
		fmt.Fprintln(conn, "welcome")
		got, _ := io.ReadAll(conn)
		fmt.Fprintf(conn, "got %s", got)
	})
	b := s.open(t, "site.test:22")
	b.prints(t, `^welcome\n$`, "head -n 1 </dev/tcp/site.test/22")
	b.prints(t, `^welcome\ngot all\n$`, "echo all | busybox nc site.test 22") // it closes its half of the connection
	b.prints(t, "reset|refused", "head -n 1 </dev/tcp/$OTHER/22")
}

func otherProtocols(t *testing.T, s stage) {
	const send = "echo >/dev/udp/$SITE/443; echo >/dev/udp/$DNS/5353; timeout 0.5 busybox ping -c 1 $SITE; " +
		"timeout 0.2 busybox ping -I eth0 -c 1 $SITE; echo sent"
	before := s.datagrams(t)
	for _, r := range []api.TaskRequest{{}, {Capabilities: "docker"}, {CapAdd: []string{"ALL"}}} {
		r.AllowHosts = []string{"site.test", s.in.Subnet.String()}
		b := s.openWith(t, r)
		b.prints(t, "sent", send)
		if s.in.Addr6.IsValid() {
			b.prints(t, `^curl: \(7\)`, "curl -sS -H Host:site.test http://[$SITE6]")
		}
		b.prints(t, `^eth0:\nlo:\npeer0:\n$`, "grep -o '[^ ]*:' /proc/net/dev | sort")
		b.prints(t, "^ip: SIOCSIFFLAGS: ", "busybox ip link set lo down")
	}
	s.sawNothing(t)
	if after := s.datagrams(t); after != before {
		t.Errorf("the counters of the internet have changed from %s to %s", before, after)
	}
	s.openWith(t, api.TaskRequest{Network: "egress"}).prints(t, "sent", send)
	harness.Within(t, time.Minute, "the counters notice a task with egress", func() bool { return s.datagrams(t) != before })
}

// datagrams returns the internet's counters of ICMP and UDP.
func (s stage) datagrams(t *testing.T) (counters string) {
	t.Helper()
	must(t, s.in.Do(func() error {
		text, err := os.ReadFile("/proc/thread-self/net/snmp")
		counters = fmt.Sprintf("%q", regexp.MustCompile(`(Icmp|Udp): \d+ \d+`).FindAll(text, -1))
		return err
	}))
	return counters
}

// A task's own server is not subject to the list, and does not get the connections to other hosts.
func ownServers(t *testing.T, s stage) {
	b := s.open(t, "site.test:8080")
	b.prints(t, `^mine\nmine\nhello from site.test:8080\n$`,
		"cd /tmp; echo mine >index.html; busybox httpd -p 8080; curl -sS localhost:8080 $HOSTNAME:8080 site.test:8080")
	if got := b.refusals(t); len(got) > 0 {
		t.Errorf("got the refusals %q, want none", got)
	}
}

// Programs that check whether they are online ignore the loopback interface.
func online(t *testing.T, s stage) {
	b := s.open(t, "site.test")
	b.put(t, "/bin/hostname", "/hostname")
	b.prints(t, `^192.0.0.2 \n$`, "chmod +x /hostname; /hostname -I")
	b.prints(t, hello, "curl -sS --interface eth0 site.test")
	b.prints(t, `Name:\s+task\s+Address: 127.0.0.1`, "busybox nslookup $HOSTNAME")
	if got := b.refusals(t); len(got) > 0 {
		t.Errorf("got the refusals %q, want none", got)
	}
	b.prints(t, forbidden, "curl -fsS --interface eth0 $OTHER")
}
