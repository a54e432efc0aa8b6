//go:build full

// Package hosts tests lists of hosts with real programs on a real cluster. All servers are those of
// test/harness/internet, and what they have recorded decides whether something has left a task.
package hosts

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// isolation is gvisor in one run of test/scripts/runtimes.
var isolation = cmp.Or(os.Getenv("ECS_TEST_ISOLATION"), "default")

// stage is a cluster with one agent, and the internet of its tasks.
type stage struct {
	*harness.Cluster
	in    *internet.Internet
	image string // of the sandboxes
}

func newStage(t *testing.T) stage {
	t.Helper()
	s := stage{in: internet.New(t), image: images.Web}
	s.Cluster = harness.Own(t, "--controls", "1", "--agents", "1", "--agent-cpus", "8", "--warm-count", "1")
	s.ReconfigureAgents(t, s.in.AgentSettings())
	if node := s.ListNodes(t)[0]; node.Attributes["hosts"] != "true" {
		t.Fatalf("the node offers no lists: %s", node.Attributes["hosts_why"])
	}
	return s
}

// step runs a subtest, in which nothing may reach a host other than site.test and the names below it.
func (s stage) step(t *testing.T, name string, test func(*testing.T, stage)) {
	t.Run(name, func(t *testing.T) {
		t.Cleanup(func() { s.sawOnlyTheSite(t) })
		test(t, s)
	})
}

// seen returns the queries, connections and requests since the last look.
func (s stage) seen() []string {
	return slices.Concat(s.in.Queries.Take(), s.in.Connections.Take(), s.in.Requests.Take())
}

func (s stage) sawOnlyTheSite(t *testing.T) {
	t.Helper()
	site := regexp.MustCompile(`(?i)^(https?://)?(([\w.]+\.)?site\.test\.?|` + regexp.QuoteMeta(s.in.Addr.String()) + `)($|[:/])`)
	if others := slices.DeleteFunc(s.seen(), site.MatchString); len(others) > 0 {
		t.Errorf("the servers saw %q, want only site.test", others)
	}
}

func (s stage) sawNothing(t *testing.T) {
	t.Helper()
	if seen := s.seen(); len(seen) > 0 {
		t.Errorf("the servers saw %q, want nothing", seen)
	}
}

// serve handles each connection to a port of the internet, until the test ends.
func (s stage) serve(t *testing.T, port int, handle func(net.Conn)) {
	t.Helper()
	l, err := s.in.Listen(port)
	must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { l.Close(); running.Wait() })
	running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(t.Context(), func() { conn.Close() })()
				handle(conn)
			})
		}
	})
}

// says runs ecsctl, whose output must match a pattern, and returns its stdout. The last arguments may contain spaces.
func (s stage) says(t *testing.T, status int, pattern, command string, last ...string) string {
	t.Helper()
	stdout, stderr, got := s.Ecsctl(append(strings.Fields(command), last...)...)
	if got != status || !regexp.MustCompile("(?s)"+pattern).MatchString(stdout+stderr) {
		t.Fatalf("ecsctl %s %q: got status %d, want %d and %q in:\n%s%s", command, last, got, status, pattern, stdout, stderr)
	}
	return stdout
}

// withNewKey returns the stage as a key sees it that `ecsctl keys create` makes with these flags.
func (s stage) withNewKey(t *testing.T, flags string) stage {
	t.Helper()
	key := harness.DecodeJSON[api.Key](t, []byte(s.says(t, 0, "", "keys create --json "+flags)))
	s.Cluster = s.WithKey(key.ID, key.Secret)
	return s
}

// box is a sandbox whose programs trust the internet's authority. They find its addresses in $SITE, $OTHER, $SITE6 and $DNS.
type box struct{ *api.Sandbox }

func (s stage) open(t *testing.T, hosts ...string) box {
	t.Helper()
	return s.openWith(t, api.TaskRequest{AllowHosts: hosts})
}

func (s stage) openWith(t *testing.T, r api.TaskRequest) box {
	t.Helper()
	r.Image, r.Idle, r.Network, r.Isolation = s.image, true, cmp.Or(r.Network, "hosts"), isolation
	r.Resources = api.Resources{CPU: 1000, Memory: 1 << 30, Pids: 2000}
	r.Env = []string{fmt.Sprint("SITE=", s.in.Addr), fmt.Sprint("OTHER=", s.in.OtherAddr), fmt.Sprint("SITE6=", s.in.Addr6), fmt.Sprint("DNS=", s.in.NameServer.Addr()),
		"CURL_CA_BUNDLE=/ca.pem", "GIT_SSL_CAINFO=/ca.pem", "PIP_CERT=/ca.pem", "NODE_EXTRA_CA_CERTS=/ca.pem"}
	client := s.Client(t)
	b := box{client.Sandbox(s.Start(t, 0, r).ID)}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		must(t, b.Close(ctx))
	})
	must(t, b.WriteFile(t.Context(), "/ca.pem", s.in.CA))
	return b
}

// put copies a file of this machine into the sandbox.
func (b box) put(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	must(t, err)
	must(t, b.WriteFile(t.Context(), to, content))
}

// prints runs a script, whose output must match a pattern.
func (b box) prints(t *testing.T, pattern, script string) {
	t.Helper()
	got, err := b.Run(t.Context(), api.ExecRequest{Command: []string{"bash", "-c", "exec 2>&1; " + script}, Timeout: api.Duration(2 * time.Minute)})
	must(t, err)
	if !regexp.MustCompile("(?s)" + pattern).MatchString(got.Stdout.Data) {
		t.Errorf("%s: got %q, want %q", script, got.Stdout.Data, pattern)
	}
}

func (b box) start(t *testing.T, name, script string) {
	t.Helper()
	_, err := b.Start(t.Context(), api.ExecRequest{Name: name, Command: []string{"bash", "-c", script}})
	must(t, err)
}

func (b box) refusals(t *testing.T) []string {
	t.Helper()
	network, err := b.Network(t.Context())
	must(t, err)
	return describe(network.RefusedHosts)
}

// wasRefused checks that the sandbox's refusals include these, each as "HOST REASON".
func (b box) wasRefused(t *testing.T, want ...string) {
	t.Helper()
	got := b.refusals(t)
	for _, refusal := range want {
		if !slices.Contains(got, refusal) {
			t.Errorf("got the refusals %q, want %q among them", got, refusal)
		}
	}
}

func describe(refused []api.RefusedHost) (all []string) {
	for _, r := range refused {
		all = append(all, r.Host+" "+r.Reason)
	}
	return all
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
