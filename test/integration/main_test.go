// Package integration tests real processes with a real Docker Engine, as a user would: it
// builds the binaries, starts clusters with `ecsctl dev up`, uses HTTP and the command
// line, and kills processes.
package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	ossignal "os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"ecs/test/images"
)

// Images for the tests; test/images builds them without a registry.
const (
	busybox = "ecs-test/busybox:1"
	prog    = "ecs-test/prog:1"
)

var (
	binaries string // directory of the built binaries
	engine   *client.Client
	shared   struct {
		once sync.Once
		dir  string // directory of the shared cluster
		c    *cluster
		err  error
	}
)

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	if os.Getenv("ECS_TEST_NO_ENGINE") == "1" {
		fmt.Println("integration: ECS_TEST_NO_ENGINE=1, nothing of this package runs")
		return 0
	}
	if ossignal.Ignored(syscall.SIGHUP) { // Under nohup the agents would ignore it too, but tests restart them with it.
		ossignal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	dir, err := os.MkdirTemp("", "ecs-integration-")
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
	// The same flag as in make build, so that the build cache is used.
	build := exec.Command("go", "build", "-trimpath", "-o", dir+"/", "ecs/cmd/...")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Printf("build: %v\n%s", err, out)
		return 1
	}
	engine, err = client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer engine.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := images.Ensure(ctx, engine); err != nil {
		fmt.Printf("no engine or no test images: %v\nrun: ops/setup/engine.sh\n", err)
		return 1
	}
	code := m.Run()
	if err := endShared(); err != nil {
		fmt.Println(err)
		code = 1
	}
	return code
}

// endShared removes the shared cluster. If that fails its directory is kept, because
// `ecsctl dev down` needs it.
func endShared() error {
	if shared.c != nil {
		if err := shared.c.down(); err != nil {
			return err
		}
	}
	if shared.dir == "" {
		return nil
	}
	return os.RemoveAll(shared.dir)
}

// cluster is a dev cluster of real processes.
type cluster struct {
	Dir       string   `json:"dir"`
	Key       string   `json:"key"`
	Secret    string   `json:"secret"`
	Endpoints []string `json:"endpoints"`
	Nodes     []node   `json:"nodes"`
}

type node struct {
	Name   string `json:"name"`
	Role   string `json:"role"`
	Zone   string `json:"zone"`
	PID    int    `json:"pid"`
	HTTP   string `json:"http"`
	Health string `json:"health"`
	Leader bool   `json:"leader"`
	// FencePID is the process id of an agent's fence.
	FencePID int `json:"fence_pid"`
	// group is the daemon's own group id, with which its network can be blocked; 0: it
	// has none.
	group uint32
}

// sharedCluster returns a cluster with 3 control nodes and 3 agents for all tests that do
// not damage it.
func sharedCluster(t *testing.T) *cluster {
	t.Helper()
	shared.once.Do(func() {
		if shared.dir, shared.err = os.MkdirTemp("", "ecs-shared-"); shared.err != nil {
			return
		}
		shared.c, shared.err = devUp(filepath.Join(shared.dir, "dev"))
	})
	if shared.err != nil {
		t.Fatalf("shared cluster: %v", shared.err)
	}
	return shared.c
}

// ownCluster returns a cluster for one test, which may damage it. Nothing of it may be
// left afterwards.
func ownCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	c, err := devUp(filepath.Join(t.TempDir(), "dev"), flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			c.logTail(t, 3000)
		}
		if err := c.down(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// devUp starts a cluster. It tries again if another process has taken one of its ports in
// the meantime.
func devUp(dir string, flags ...string) (*cluster, error) {
	c, err := tryDevUp(dir, flags...)
	if err != nil && strings.Contains(err.Error(), "in use") {
		c, err = tryDevUp(dir, flags...)
	}
	return c, err
}

func tryDevUp(dir string, flags ...string) (*cluster, error) {
	base, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	args := append([]string{"dev", "up", "--json", "--dir", dir, "--http-port", strconv.Itoa(base), "--runtime", os.Getenv("ECS_TEST_RUNTIME")}, flags...)
	cmd := exec.Command(filepath.Join(binaries, "ecsctl"), args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, stdout.String(), stderr.String())
	}
	var c cluster
	if err := json.Unmarshal(stdout.Bytes(), &c); err != nil {
		return nil, fmt.Errorf("dev up answered %s: %w", stdout.String(), err)
	}
	c.Dir = dir
	return &c, nil
}

// freePorts returns n consecutive free ports below those that the kernel uses for
// outgoing connections and those that a dev cluster chooses itself.
func freePorts(n int) (int, error) {
	const lowest, highest = 10000, 19999
	for range 50 {
		base := lowest + rand.IntN(highest-lowest-n+2)
		var held []net.Listener
		for i := range n {
			if l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", base+i)); err == nil {
				held = append(held, l)
			}
		}
		for _, h := range held {
			h.Close()
		}
		if len(held) == n {
			return base, nil
		}
	}
	return 0, fmt.Errorf("no %d consecutive free ports from %d to %d", n, lowest, highest)
}

// down stops the cluster and checks that no process, container, network or file is left.
func (c *cluster) down() error {
	name, err := c.name()
	if err != nil {
		return err
	}
	out, err := exec.Command(filepath.Join(binaries, "ecsctl"), "dev", "down", "--dir", c.Dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("dev down: %w\n%s", err, out)
	}
	var left []string
	if _, err := os.Stat(c.Dir); err == nil {
		left = append(left, "directory "+c.Dir)
	}
	for _, n := range c.Nodes {
		if _, err := os.Stat(fmt.Sprintf("/proc/%d/cmdline", n.PID)); err == nil {
			if cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.PID)); bytes.Contains(cmdline, []byte("ecs-")) {
				left = append(left, fmt.Sprintf("process %d (%s)", n.PID, n.Name))
			}
		}
	}
	ours, err := leftInEngine(name)
	if err != nil {
		return err
	}
	if left = append(left, ours...); len(left) > 0 {
		return fmt.Errorf("left behind after dev down: %s", strings.Join(left, ", "))
	}
	return nil
}

// name returns the cluster's name, with which everything that it creates in the engine is
// labelled. It reads the cluster's file, because any of the nodes may be dead.
func (c *cluster) name() (string, error) {
	text, err := os.ReadFile(filepath.Join(c.Dir, "cluster.json"))
	if err != nil {
		return "", fmt.Errorf("the cluster's name: %w", err)
	}
	var record struct {
		Cluster string `json:"cluster"`
	}
	if err := json.Unmarshal(text, &record); err != nil || record.Cluster == "" {
		return "", fmt.Errorf("no name in %s/cluster.json: %w", c.Dir, err)
	}
	return record.Cluster, nil
}

// leftInEngine returns the containers and networks with the cluster's label.
func leftInEngine(cluster string) ([]string, error) {
	label := "label=ecs.cluster=" + cluster
	var left []string
	for _, args := range [][]string{{"ps", "-aq", "--filter", label}, {"network", "ls", "-q", "--filter", label}} {
		out, err := exec.Command("docker", args...).Output()
		if err != nil {
			return nil, fmt.Errorf("docker %s: %w", strings.Join(args, " "), err)
		}
		for _, id := range strings.Fields(string(out)) {
			left = append(left, args[0]+" "+id)
		}
	}
	return left, nil
}

func (c *cluster) logTail(t *testing.T, most int) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(c.Dir, "*", "*.log"))
	more, _ := filepath.Glob(filepath.Join(c.Dir, "*.log"))
	for _, f := range append(files, more...) {
		text, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		text = text[max(0, len(text)-most):]
		t.Logf("--- %s\n%s", f, text)
	}
}

// env returns an environment with the cluster's settings for ecsctl.
func (c *cluster) env() []string {
	return append(os.Environ(), "ECS_ENDPOINT="+strings.Join(c.Endpoints, ","), "ECS_KEY="+c.Key, "ECS_SECRET="+c.Secret)
}

// ecsctl runs ecsctl with the cluster's settings.
func (c *cluster) ecsctl(args ...string) (stdout, stderr string, code int) {
	cmd := exec.Command(filepath.Join(binaries, "ecsctl"), args...)
	cmd.Env = c.env()
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	if exit := (*exec.ExitError)(nil); err != nil && !asExit(err, &exit) {
		return out.String(), err.Error(), -1
	}
	return out.String(), errOut.String(), cmd.ProcessState.ExitCode()
}

func asExit(err error, to **exec.ExitError) bool {
	e, ok := err.(*exec.ExitError)
	*to = e
	return ok
}

// within waits for a condition. It checks every 50 ms.
func within(t *testing.T, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(limit)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s", limit, what)
		}
		<-tick.C
	}
}
