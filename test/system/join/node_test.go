// Package join tests control nodes that join a cluster with tokens, as separate
// processes, and interrupts the join at each step.
package join

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/test/harness/ports"
	"ecs/test/harness/programs"
)

var binaries string // directory of the built binaries

// install builds the programs when the first test needs them.
var install = sync.OnceValue(func() error {
	return programs.Install(context.Background(), binaries, "ecs/cmd/ecs-control", "ecs/cmd/ecsctl")
})

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "ecs-join-")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer os.RemoveAll(dir)
	if err := os.Setenv("XDG_CONFIG_HOME", dir); err != nil { // ecsctl must not touch the developer's contexts
		fmt.Println(err)
		return 1
	}
	binaries = dir
	return m.Run()
}

// node is a control node. Its files and ports are separate, as if it had its own machine.
type node struct {
	sealKey        string // its path below etc, if that is not the usual one
	t              *testing.T
	dir            string
	http, gossip   string // ports
	rpc, raft, red string
	proc           *exec.Cmd
	ended          chan error
	log            lines
}

func newNode(t *testing.T) *node {
	t.Helper()
	if err := install(); err != nil {
		t.Fatal(err)
	}
	first := ports.For(t)
	port := func(i int) string { return strconv.Itoa(first + i) }
	n := &node{t: t, dir: t.TempDir(), http: port(0), gossip: port(1), rpc: port(2), raft: port(3), red: port(4)}
	if err := os.Mkdir(n.in("etc"), 0o755); err != nil {
		t.Fatal(err)
	}
	n.set("") // only the sample settings
	t.Cleanup(n.stop)
	return n
}

func (n *node) in(name string) string { return filepath.Join(n.dir, name) }

// set writes the settings file with additional lines.
func (n *node) set(more string) {
	n.t.Helper()
	files := ""
	for setting, name := range map[string]string{"ca": "ca.crt", "ca_key": "ca.key", "cert": "control.crt", "key": "control.key", "gossip_key": "gossip.key", "seal_key": cmp.Or(n.sealKey, "seal.key")} {
		files += fmt.Sprintf("%s: %s\n", setting, n.in("etc/"+name))
	}
	text := fmt.Sprintf("name: %s\ndata_dir: %s\nhttp_addr: 0.0.0.0:%s\nadvertise: 127.0.0.1\ngossip_addr: 127.0.0.1:%s\nrpc_addr: 127.0.0.1:%s\nraft_addr: 127.0.0.1:%s\nhealth_addr: 127.0.0.1:%s\n"+
		"drain: 0s\nhtpasswd: \"\"\n%s%s", filepath.Base(n.dir), n.in("data"), n.http, n.gossip, n.rpc, n.raft, n.red, files, more)
	if err := os.WriteFile(n.in("etc/control.yaml"), []byte(text), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// start starts the daemon like its systemd unit, and waits until it answers.
func (n *node) start(flags ...string) {
	n.t.Helper()
	n.proc = exec.Command(filepath.Join(binaries, "ecs-control"), append([]string{"--config", n.in("etc/control.yaml"), "--await-join"}, flags...)...)
	n.proc.Stdout, n.proc.Stderr = &n.log, &n.log
	if err := n.proc.Start(); err != nil {
		n.t.Fatal(err)
	}
	n.ended = make(chan error, 1)
	go func(proc *exec.Cmd, ended chan error) { ended <- proc.Wait() }(n.proc, n.ended)
	within(n.t, 20*time.Second, "the daemon answers", func() bool {
		_, err := n.about()
		return err == nil
	})
}

func (n *node) about() (admin.About, error) {
	return admin.NewClient(n.in("data")).About(n.t.Context())
}

func (n *node) stop() {
	if n.proc != nil {
		_ = n.proc.Process.Signal(syscall.SIGTERM)
		<-n.ended // its exit status does not matter, because its cluster may have stopped already
		n.proc = nil
	}
	if n.t.Failed() {
		n.t.Logf("--- the log of %s:\n%s", n.dir, n.log.String())
	}
}

// newCluster starts the first control node of a cluster, which can create tokens.
func newCluster(t *testing.T, settings string) *node {
	t.Helper()
	n := newNode(t)
	ca, err := clusterfiles.Init(n.in("etc"), "joined", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(pki.Identity{Cluster: "joined", Role: pki.RoleControl, ID: "first"}, nil, time.Now(), time.Hour)
	if err := errors.Join(err, os.WriteFile(n.in("etc/control.crt"), cert, 0o600), os.WriteFile(n.in("etc/control.key"), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	n.set("bootstrap_expect: 1\n" + settings)
	n.start()
	within(t, 30*time.Second, "the first admin key", func() bool {
		text, err := os.ReadFile(n.in("data/first-admin-key"))
		return err == nil && bytes.HasSuffix(text, []byte("\n"))
	})
	// The node writes the file before the key is in its log.
	within(t, 30*time.Second, "the first admin key works", func() bool {
		_, code := n.asAdmin("keys", "ls")
		return code == 0
	})
	return n
}

func (n *node) url() string { return "https://127.0.0.1:" + n.http }

// asAdmin runs ecsctl with the first admin key, which this node has created.
func (n *node) asAdmin(args ...string) (out string, code int) {
	n.t.Helper()
	text, err := os.ReadFile(n.in("data/first-admin-key"))
	if err != nil {
		n.t.Fatal(err)
	}
	key, secret, _ := strings.Cut(strings.TrimSpace(string(text)), ":")
	return n.ecsctl([]string{"ECS_ENDPOINT=" + n.url(), "ECS_KEY=" + key, "ECS_SECRET=" + secret, "ECS_CA_CERT=" + n.in("etc/ca.crt")}, args...)
}

// token creates a join token.
func (n *node) token(role string) string {
	n.t.Helper()
	out, code := n.asAdmin("ca", "token", "--role", role)
	if code != 0 {
		n.t.Fatalf("create a token: %s", out)
	}
	return strings.Fields(out)[0]
}

// join runs the command for a new node.
func (n *node) join(token, url string) (out string, code int) {
	n.t.Helper()
	return n.ecsctl([]string{"ECS_JOIN_TOKEN=" + token}, "join", "--endpoint", url, "--data-dir", n.in("data"))
}

func (n *node) joins(token, url string) string {
	n.t.Helper()
	out, code := n.join(token, url)
	if code != 0 || !strings.Contains(out, "joined") {
		n.t.Fatalf("join: got %d %s", code, out)
	}
	if about, err := n.about(); err != nil || !about.Member || about.Cluster != "joined" {
		n.t.Errorf("got %+v, %v, want a member", about, err)
	}
	return out
}

func (n *node) ecsctl(env []string, args ...string) (out string, code int) {
	n.t.Helper()
	cmd := exec.Command(filepath.Join(binaries, "ecsctl"), args...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, env...)
	text, err := cmd.CombinedOutput()
	if exit := new(exec.ExitError); err != nil && !errors.As(err, &exit) {
		n.t.Fatal(err)
	}
	return string(text), cmd.ProcessState.ExitCode()
}

func within(t *testing.T, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for late := time.Now().Add(limit); !ok(); <-tick.C {
		if time.Now().After(late) {
			t.Fatalf("not within %s: %s", limit, what)
		}
	}
}
