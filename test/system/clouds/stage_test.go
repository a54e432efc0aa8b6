//go:build long

// Package clouds tests the identities google and aws with the real clients of those clouds, inside tasks on a real
// cluster. It reaches neither cloud: all servers are in the namespace of test/harness/internet, and the tasks'
// allowlists name only those.
package clouds

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// proxyPort is that of a proxy which refuses everything. It gets the requests that a client has for a real cloud.
const proxyPort = 3128

// stage is a cluster with one agent, and the internet of its tasks.
type stage struct {
	*harness.Cluster
	in    *internet.Internet
	tools string // the directory of test/scripts/setup/clouds.sh

	mu      sync.Mutex
	proxied []string // the hosts that clients have asked the proxy for
}

var imageBuilt = sync.OnceValues(func() (string, error) {
	if out, err := exec.Command("../../scripts/setup/clouds.sh").CombinedOutput(); err != nil {
		return "", fmt.Errorf("install the clients of the clouds: %w\n%s", err, out)
	}
	tools, err := filepath.Abs("../../../bin/tools/clouds")
	if err != nil {
		return "", err
	}
	return tools, images.EnsureClouds(context.Background(), harness.Engine, tools)
})

func newStage(t *testing.T) *stage {
	t.Helper()
	in, err := internet.Start()
	must(t, err)
	t.Cleanup(func() { must(t, in.Close()) })
	harness.Prepare(t)
	tools, err := imageBuilt()
	must(t, err)

	s := &stage{in: in, tools: tools}
	s.Cluster = harness.Own(t, "--controls", "1", "--agents", "1", "--agent-cpus", "8")
	s.ReconfigureAgents(t, in.AgentSettings())
	s.serveProxy(t)
	return s
}

func (s *stage) serveProxy(t *testing.T) {
	t.Helper()
	listener, err := s.in.Listen(proxyPort)
	must(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.proxied = append(s.proxied, r.Host)
		w.WriteHeader(http.StatusForbidden)
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
}

// address returns that of a port in the internet.
func (s *stage) address(port int) string {
	return net.JoinHostPort(s.in.Addr.String(), fmt.Sprint(port))
}

// confinement returns the variables that keep a cloud's client away from metadata servers and from the real cloud.
func (s *stage) confinement() []string {
	proxy := "http://" + s.address(proxyPort)
	return []string{
		"AWS_EC2_METADATA_DISABLED=true", "NO_GCE_CHECK=true", "METADATA_SERVER_DETECTION=none",
		"HTTP_PROXY=" + proxy, "HTTPS_PROXY=" + proxy, "NO_PROXY=" + internet.Site + "," + s.in.Addr.String(),
	}
}

// wantedOnly checks that no client has wanted a host outside of the test, except for the given ones.
func (s *stage) wantedOnly(t *testing.T, hosts ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, host := range s.proxied {
		if !slices.Contains(hosts, host) {
			t.Errorf("a client has wanted %s", host)
		}
	}
}

// publishIssuer makes the internet serve the cluster's two documents, and returns the issuer that names them.
func (s *stage) publishIssuer(t *testing.T) string {
	t.Helper()
	s.in.Mux.Handle("GET /ecs/.well-known/", http.StripPrefix("/ecs", s.Proxy()))
	issuer := "https://" + s.in.Addr.String() + "/ecs"
	s.ecsctl(t, "cluster set identity_issuer="+issuer)
	return issuer
}

// ecsctl runs a command that must succeed, and returns its stdout.
func (s *stage) ecsctl(t *testing.T, command string) string {
	t.Helper()
	stdout, stderr, status := s.Ecsctl(strings.Fields(command)...)
	if status != 0 {
		t.Fatalf("ecsctl %s: got status %d:\n%s%s", command, status, stdout, stderr)
	}
	return stdout
}

// team returns the cluster as a new key of a team sees it.
func (s *stage) team(t *testing.T, name string) *harness.Cluster {
	t.Helper()
	key := harness.DecodeJSON[api.Key](t, []byte(s.ecsctl(t, "keys create --json --team "+name)))
	return s.WithKey(key.ID, key.Secret)
}

// operate runs a script as the cluster's operator would. It has only ecsctl, a few tools, and the shell function in
// client. It runs inside the internet, which has no route onwards.
func (s *stage) operate(t *testing.T, script, client string, env ...string) {
	t.Helper()
	bin, home := t.TempDir(), t.TempDir()
	for _, name := range []string{"cat", "mktemp", "rm", "nsenter"} {
		path, err := exec.LookPath(name)
		must(t, err)
		must(t, os.Symlink(path, filepath.Join(bin, name)))
	}
	// The shell starts inside the internet, so ecsctl returns to the namespace of the test.
	outside, err := os.Open("/proc/thread-self/ns/net")
	must(t, err)
	defer outside.Close()
	ecsctl := fmt.Sprintf(`ecsctl() { nsenter --net=/proc/self/fd/3 %s/ecsctl "$@"; }`, harness.Binaries)

	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-e")
	cmd.Dir = home
	cmd.Env = []string{"PATH=" + bin, "HOME=" + home, "TMPDIR=" + home}
	cmd.Env = slices.Concat(cmd.Env, s.Variables(), s.confinement(), env)
	cmd.ExtraFiles = []*os.File{outside}
	cmd.Stdin = strings.NewReader(ecsctl + "\n" + client + "\n" + script)
	cmd.Stdout = &out
	cmd.Stderr = &out
	must(t, s.in.Do(cmd.Start))
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v:\n%s\nThe script was:\n%s", err, &out, script)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
