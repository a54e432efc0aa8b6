package devcluster

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/test/harness/ports"
)

// rebooted returns a cluster whose processes were killed, and whose pid files name a process that runs.
func rebooted(t *testing.T) (Options, *cluster) {
	t.Helper()
	o := options(t)
	o.Controls, o.Agents = 1, 1
	o.Flags = map[string]string{"tls": "false", flagHTTPPort: strconv.Itoa(o.HTTPPort)}
	mustUp(t, o)
	c, err := open(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	all := c.processes(c.Nodes...)
	if err := all.end(t.Context(), syscall.SIGKILL, killTimeout); err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if err := os.WriteFile(p.pid, fmt.Appendln(nil, os.Getpid()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// A process loses its command line before its ports.
	for began := time.Now(); !isFree(c.Nodes[0].HTTP) || !isFree(c.Nodes[0].Health); {
		if time.Since(began) > killTimeout {
			t.Fatal("the ports of the killed node are still in use")
		}
	}
	return o, c
}

func occupy(t *testing.T, addr string) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
}

func wantUpRefused(t *testing.T, o Options, want string) {
	t.Helper()
	if _, err := Up(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q in it", err, want)
	}
}

func TestUpStartsAClusterAgainAlthoughItsPidsAndPortsAreTaken(t *testing.T) {
	o, c := rebooted(t)
	occupy(t, c.Nodes[0].Health)
	occupy(t, c.Nodes[0].HTTP)
	wantUpRefused(t, o, "--http-port")

	o.HTTPPort = ports.For(t)
	o.Flags[flagHTTPPort], o.Given = strconv.Itoa(o.HTTPPort), []string{flagHTTPPort, "tls"}
	s := mustUp(t, o)
	if s.Key != c.Key || len(s.Missing()) > 0 || s.Endpoints[0] != "http://"+local(o.HTTPPort) {
		t.Errorf("got %+v, want the same cluster at the new port", s)
	}
}

func TestAClusterThatCannotStartAgainKeepsItsData(t *testing.T) {
	o, _ := rebooted(t)
	other := o
	other.Flags, other.Given = map[string]string{"tls": "true"}, []string{"tls"}
	wantUpRefused(t, other, "leave out --tls")

	other = o
	other.Dir = filepath.Join(t.TempDir(), "moved")
	if err := os.Rename(o.Dir, other.Dir); err != nil {
		t.Fatal(err)
	}
	wantUpRefused(t, other, "move the directory back")
	if err := os.Rename(other.Dir, o.Dir); err != nil {
		t.Fatal(err)
	}

	t.Setenv(fakeWho, "a1")
	t.Setenv(fakeHow, dies)
	wantUpRefused(t, o, "the disk is on fire")
	t.Setenv(fakeWho, "")
	mustUp(t, o)
}
