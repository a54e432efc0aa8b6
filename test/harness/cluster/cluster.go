// Package cluster gives tests clusters of real processes on a real Docker Engine. It builds the
// programs, starts clusters with `ecsctl dev up`, uses HTTP and the command line as a user would,
// and kills processes.
//
// A cluster is like an installation unless the flags of its test say otherwise: it has TLS with HTTP/2, the
// settings that the packages ship, and an object store. For a whole run, ECS_TEST_TLS=false selects plain
// HTTP, and ECS_TEST_RUNTIME selects another runtime.
//
// test/system/engines_test.go shows how to get a real registry, an image of more than 1 GB, and agents with their
// own engines and disks.
package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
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

	"ecs/ops/package/shipped"
	"ecs/test/harness/ports"
	"ecs/test/harness/programs"
	"ecs/test/images"
)

// Images for the tests; test/images builds them without a registry.
const (
	Busybox = "ecs-test/busybox:1"
	Prog    = "ecs-test/prog:1"
)

var (
	Binaries string // directory of the built binaries
	Engine   *client.Client
	shared   struct {
		once    sync.Once
		dir     string // directory of the shared cluster
		c       *Cluster
		err     error
		release func() // gives up its ports
	}
)

// Main runs the tests of a package, and removes the shared cluster afterwards. It returns the
// exit status for TestMain.
func Main(m *testing.M) int {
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
	Binaries = dir
	Engine, err = client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer Engine.Close()
	code := m.Run()
	if err := endShared(); err != nil {
		fmt.Println(err)
		code = 1
	}
	return code
}

// prepared builds the programs and the images when the first test needs them.
var prepared = sync.OnceValue(func() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute) // everything may have to be compiled
	defer cancel()
	if _, err := Engine.Ping(ctx); err != nil {
		return fmt.Errorf("no Docker Engine answers (%w); run: test/scripts/setup/engine.sh up", err)
	}
	return errors.Join(programs.Install(ctx, Binaries, programs.All...), images.Ensure(ctx, Engine))
})

// Prepare makes sure that the programs are in binaries and the images in the engine.
func Prepare(t *testing.T) {
	t.Helper()
	if err := prepared(); err != nil {
		t.Fatal(err)
	}
}

var debianBuilt = sync.OnceValue(func() error { return images.EnsureDebian(context.Background(), Engine) })

// Debian returns the name of an image with bash, coreutils, procps and python3, and builds it if necessary.
func Debian(t *testing.T) string {
	t.Helper()
	if err := debianBuilt(); err != nil {
		t.Fatal(err)
	}
	return images.Debian
}

var sudoBuilt = sync.OnceValue(func() error { return images.EnsureSudo(context.Background(), Engine) })

// Sudo returns the name of an image like Debian in which "user" may use sudo, and builds it if necessary.
func Sudo(t *testing.T) string {
	t.Helper()
	if err := sudoBuilt(); err != nil {
		t.Fatal(err)
	}
	return images.Sudo
}

// Science returns the name of an image like Debian with pandas, matplotlib and IPython, and builds it if necessary.
func Science(t *testing.T) string {
	t.Helper()
	if err := images.EnsureScience(t.Context(), Engine); err != nil {
		t.Fatal(err)
	}
	return images.Science
}

// endShared removes the shared cluster. If that fails its directory is kept, because
// `ecsctl dev down` needs it.
func endShared() error {
	if shared.release != nil {
		defer shared.release()
	}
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

// Cluster is a dev cluster of real processes.
type Cluster struct {
	Dir       string   `json:"dir"`
	Key       string   `json:"key"`
	Secret    string   `json:"secret"`
	Endpoints []string `json:"endpoints"`
	Nodes     []Node   `json:"nodes"`
	// CACert is the file of the authority that has signed the API's certificate. It is empty without TLS.
	CACert string `json:"ca_cert"`
	// HTTP trusts that authority, and speaks HTTP/2 if the cluster has TLS.
	HTTP *http.Client `json:"-"`
}

// WithKey returns a copy of the cluster that uses another API key.
func (c Cluster) WithKey(id, secret string) *Cluster {
	c.Key, c.Secret = id, secret
	return &c
}

type Node struct {
	Name   string `json:"name"`
	Role   string `json:"role"`
	Zone   string `json:"zone"`
	PID    int    `json:"pid"`
	HTTP   string `json:"http"`
	RPC    string `json:"rpc"`
	Health string `json:"health"`
	Leader bool   `json:"leader"`
	// FencePID is the process id of an agent's fence.
	FencePID int `json:"fence_pid"`
	// Group is the daemon's own group id, with which its network can be blocked; 0: it
	// has none.
	Group uint32
}

// Shared returns a cluster with 3 control nodes and 3 agents for many tests. A test that
// damages it or counts all its tasks must not run in parallel, and has to repair it, also if the test fails.
func Shared(t *testing.T) *Cluster {
	t.Helper()
	Prepare(t)
	shared.once.Do(func() {
		if shared.dir, shared.err = os.MkdirTemp("", "ecs-shared-"); shared.err != nil {
			return
		}
		var port int
		if port, shared.release, shared.err = ports.Take(); shared.err != nil {
			return
		}
		shared.c, shared.err = devUp(filepath.Join(shared.dir, "dev"), port, "--agent-cpus", "4") // no task of parallel tests waits for CPUs
	})
	if shared.err != nil {
		t.Fatalf("shared cluster: %v", shared.err)
	}
	return shared.c
}

// Own returns a cluster for one test, which may damage it. Nothing of it may be
// left afterwards. The flags are those of `ecsctl dev up`.
func Own(t *testing.T, flags ...string) *Cluster {
	t.Helper()
	Prepare(t)
	c, err := devUp(filepath.Join(t.TempDir(), "dev"), ports.For(t), flags...)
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

// Runtime returns the runtime of agents whose test names none.
func Runtime() string { return cmp.Or(os.Getenv("ECS_TEST_RUNTIME"), shipped.Runtime) }

// OtherRuntime returns the runtime that agents do not use if their test names none.
func OtherRuntime() string {
	if Runtime() == "docker" {
		return "direct"
	}
	return "docker"
}

// devUp starts a cluster whose control nodes serve HTTP from a port upwards.
func devUp(dir string, port int, flags ...string) (*Cluster, error) {
	args := append([]string{"dev", "up", "--json", "--dir", dir, "--http-port", strconv.Itoa(port),
		"--runtime", Runtime(), "--tls=" + cmp.Or(os.Getenv("ECS_TEST_TLS"), "true")}, flags...)
	cmd := exec.Command(filepath.Join(Binaries, "ecsctl"), args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, stdout.String(), stderr.String())
	}
	var c Cluster
	if err := json.Unmarshal(stdout.Bytes(), &c); err != nil {
		return nil, fmt.Errorf("dev up answered %s: %w", stdout.String(), err)
	}
	c.Dir = dir
	c.HTTP = &http.Client{Timeout: 5 * time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: c.Roots()}, ForceAttemptHTTP2: true}}
	return &c, nil
}

// down stops the cluster and checks that no process, container, network or file is left.
func (c *Cluster) down() error {
	c.HTTP.CloseIdleConnections()
	name, err := c.Name()
	if err != nil {
		return err
	}
	out, err := exec.Command(filepath.Join(Binaries, "ecsctl"), "dev", "down", "--dir", c.Dir).CombinedOutput()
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

// Name returns the cluster's name, with which everything that it creates in the engine is
// labelled. It reads the cluster's file, because any of the nodes may be dead.
func (c *Cluster) Name() (string, error) {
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

func (c *Cluster) logTail(t *testing.T, most int) {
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

// Ecsctl runs ecsctl with the cluster's settings.
func (c *Cluster) Ecsctl(args ...string) (stdout, stderr string, code int) {
	cmd := c.Command(args...)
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

// Within waits for a condition. It checks every 50 ms.
func Within(t *testing.T, limit time.Duration, what string, ok func() bool) {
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
