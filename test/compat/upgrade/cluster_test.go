//go:build full

package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
	"ecs/test/compat/installed"
	"ecs/test/harness/ports"
)

const (
	// stepWithin is how long one step of an upgrade may take on a busy machine.
	stepWithin  = 60 * time.Second
	roleControl = "control"
)

// cluster is a cluster that some version's `ecsctl dev up` started.
type cluster struct {
	devcluster.Status
	nodes  []*node
	keys   []string // ids of the created API keys
	tokens int      // number of created join tokens
}

// node is a daemon and, for an agent, its fence.
type node struct {
	devcluster.Node
	dir           string
	daemon, fence *process
	runs          programs
	client        *api.Client // uses only this control node
}

// process is a child process, which is waited for.
type process struct {
	*os.Process
	ended chan struct{}
	state *os.ProcessState // set once it has ended
}

// own starts to wait for a process.
func own(p *os.Process) *process {
	child := &process{Process: p, ended: make(chan struct{})}
	go func() {
		defer close(child.ended)
		child.state, _ = p.Wait() // it fails only for processes that are not children
	}()
	return child
}

// end stops it in an orderly way.
func (p *process) end(ctx context.Context) error {
	if err := p.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-p.ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("process %d does not end: %w", p.Pid, ctx.Err())
	}
}

// start starts a cluster of a version, which is removed at the end of the test. It is like an installation as far as that
// version allows, unless further flags of `ecsctl dev up` say otherwise.
func start(t *testing.T, p programs, flags ...string) *cluster {
	t.Helper()
	parent, err := os.MkdirTemp("", "ecs-up-") // short, because paths of sockets are limited
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(parent, "dev")
	c := new(cluster)
	t.Cleanup(func() {
		if t.Failed() {
			c.tellLogs(t, dir)
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(life), cleanWithin)
		defer cancel()
		if err := devcluster.Down(ctx, dir); err != nil {
			t.Error(err) // the rest of its files is needed to try again
			return
		}
		for _, n := range c.nodes {
			<-n.daemon.ended
			if n.fence != nil {
				<-n.fence.ended
			}
		}
		nothingLeft(ctx, t, c.Cluster)
		if err := os.RemoveAll(parent); err != nil {
			t.Error(err)
		}
	})
	args := slices.Concat([]string{"dev", "up", "--json", "--dir", dir, "--agents", "2", "--warm-count", strconv.Itoa(shipped.WarmCount)},
		p.ifKnown(t, "--tls"), p.ifKnown(t, "--runtime", shipped.Runtime), p.ifKnown(t, "--object-store", filepath.Join(dir, "objects")))
	for try := 0; ; try++ {
		out, said, err := p.ecsctl(life, nil, slices.Concat(args, []string{"--http-port", strconv.Itoa(ports.For(t))}, flags)...)
		if err != nil && strings.Contains(said, "in use") && try < 5 {
			continue
		}
		if err != nil {
			t.Fatalf("start a cluster of version %s: %v\n%s", p.version, err, said)
		}
		if err := json.Unmarshal([]byte(out), &c.Status); err != nil {
			t.Fatalf("dev up answered %s: %v", out, err)
		}
		break
	}
	installed.NameLocalImages(t, dir)
	plain := c.CACert == "" // before 1.4.0, `ecsctl dev up` had no --tls
	if plain {
		c.CACert = installed.UseTLS(t, dir)
	}
	c.Endpoints = nil
	for _, n := range c.Nodes {
		if n.Role == roleControl {
			n.HTTP = strings.Replace(n.HTTP, "http:", "https:", 1)
			c.Endpoints = append(c.Endpoints, n.HTTP)
		}
		if err := c.adopt(n, p); err != nil {
			t.Fatal(err)
		}
	}
	if plain {
		for _, n := range c.controls() {
			must(t, "restart "+n.Name+" with TLS", n.install(life, p))
		}
	}
	return c
}

// ifKnown returns a flag with its value if this version's `ecsctl dev up` has it.
func (p programs) ifKnown(t *testing.T, flag ...string) []string {
	t.Helper()
	help, _, err := p.ecsctl(life, nil, "dev", "up", "--help")
	must(t, "get the help of dev up", err)
	if !strings.Contains(help, flag[0]+" ") {
		return nil
	}
	return flag
}

func (c *cluster) adopt(d devcluster.Node, p programs) error {
	n := &node{Node: d, dir: filepath.Join(c.Dir, d.Name), runs: p}
	daemon, err := os.FindProcess(d.PID)
	if err != nil {
		return err
	}
	n.daemon = own(daemon)
	if d.FencePID != 0 {
		fence, err := os.FindProcess(d.FencePID)
		if err != nil {
			return err
		}
		n.fence = own(fence)
	}
	if d.Role == roleControl {
		if n.client, err = api.New([]string{d.HTTP}, c.Key, c.Secret, api.WithPatience(0), api.WithRoots(c.Roots())); err != nil {
			return err
		}
	}
	c.nodes = append(c.nodes, n)
	return nil
}

// ecsctl runs a version's ecsctl, with the cluster's settings if one is given.
func (p programs) ecsctl(ctx context.Context, c *cluster, args ...string) (stdout, stderr string, err error) {
	cmd := exec.CommandContext(ctx, p.path("ecsctl"), args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it removes what it created
	cmd.WaitDelay = stepWithin
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if c != nil {
		cmd.Env = c.callerEnv()
	}
	var out, said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &said
	err = cmd.Run()
	return out.String(), said.String(), err
}

// callerEnv returns the environment in which a client uses the cluster.
func (c *cluster) callerEnv() []string {
	return append(os.Environ(), "ECS_ENDPOINT="+strings.Join(c.Endpoints, ","), "ECS_KEY="+c.Key, "ECS_SECRET="+c.Secret, "ECS_CA_CERT="+c.CACert)
}

func (c *cluster) controls() []*node { return c.withRole(true) }
func (c *cluster) agents() []*node   { return c.withRole(false) }

func (c *cluster) withRole(control bool) (some []*node) {
	for _, n := range c.nodes {
		if (n.Role == roleControl) == control {
			some = append(some, n)
		}
	}
	return some
}

// install stops a node's daemon and starts that of another version with the same settings
// and data.
func (n *node) install(ctx context.Context, p programs) error {
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	if err := n.alive(); err != nil {
		return err
	}
	if err := n.daemon.end(ctx); err != nil {
		return err
	}
	if n.fence != nil {
		if err := n.fence.end(ctx); err != nil {
			return err
		}
	}
	if err := n.start(p); err != nil {
		return err
	}
	return n.ready(ctx)
}

func (n *node) start(p programs) (err error) {
	n.runs = p
	if n.fence != nil {
		if n.fence, err = n.launch("ecs-fence", "fence.yaml", "fence.log"); err != nil {
			return err
		}
	}
	n.daemon, err = n.launch("ecs-"+n.Role, "config.yaml", "daemon.log")
	return err
}

// launch starts a program like `ecsctl dev up`, which finds it by its arguments.
func (n *node) launch(program, settings, log string) (*process, error) {
	f, err := os.OpenFile(filepath.Join(n.dir, log), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd := exec.Command(n.runs.path(program), "--config", filepath.Join(n.dir, settings))
	cmd.Dir, cmd.Stdout, cmd.Stderr = n.dir, f, f
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	// Snapshots must be exchanged between the versions even with few tasks. Agents let
	// their tasks finish, so that none has to run again.
	cmd.Env = append(os.Environ(), "ECS_CONTROL_SNAPSHOT_ENTRIES=50", "ECS_CONTROL_SNAPSHOT_INTERVAL=1s", "ECS_AGENT_GRACE=30s")
	const programs = 7 // number of programs that share the machine
	if err := devcluster.StartAmong(programs, cmd); err != nil {
		return nil, fmt.Errorf("start %s of %s: %w", program, n.Name, err)
	}
	return own(cmd.Process), nil
}

// alive returns an error if a daemon has ended unexpectedly.
func (n *node) alive() error {
	select {
	case <-n.daemon.ended:
		return fmt.Errorf("%s, version %s, ended unexpectedly: %s", n.Name, n.runs.version, n.daemon.state)
	default:
		return nil
	}
}

// ready waits until the node reports that it is ready.
func (n *node) ready(ctx context.Context) error {
	var last error
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if err := n.alive(); err != nil {
			return err
		}
		if last = n.healthy(ctx); last == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%s, version %s, is not ready: %w", n.Name, n.runs.version, last)
		}
	}
}

func (n *node) healthy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.Health+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// leader returns the leader.
func (c *cluster) leader(ctx context.Context) (*node, error) {
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	for ctx.Err() == nil {
		for _, n := range c.controls() {
			info, err := n.client.Cluster(ctx)
			if err == nil && info.Leader != "" && info.Leader == info.Node {
				return n, nil
			}
		}
	}
	return nil, fmt.Errorf("there is no leader: %w", ctx.Err())
}

// inOrder returns the control nodes, with the current leader at the given position.
func (c *cluster) inOrder(ctx context.Context, place int) ([]*node, error) {
	leader, err := c.leader(ctx)
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(c.controls(), func(n *node) bool { return n == leader })
	return slices.Insert(others, place, leader), nil
}

func (c *cluster) tellLogs(t *testing.T, dir string) {
	logs, _ := filepath.Glob(filepath.Join(dir, "*", "*.log"))
	for _, name := range logs {
		text, err := os.ReadFile(name)
		if err == nil {
			t.Logf("--- %s\n%s", name, text[max(0, len(text)-6000):])
		}
	}
}
