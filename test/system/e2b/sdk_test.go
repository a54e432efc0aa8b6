//go:build full

// Package e2b runs E2B's own SDK for JavaScript, unchanged, against a real cluster.
package e2b

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestTheSDKWorksUnchanged(t *testing.T) {
	install(t)
	c := harness.Own(t, "--agents", "1", "--agent-cpus", "16", "--object-store", "none") // sdk.test.mjs expects that
	isolation := cmp.Or(os.Getenv("ECS_TEST_ISOLATION"), "default")                      // make test-runtimes asks for gvisor
	// With the default reservation, the tasks of tests that run beside this one would leave its sandboxes hardly any CPU time.
	// templates_test.go covers the default of e2b_sudo_user.
	configure(t, c, "e2b_sudo_user: false\ne2b_image: "+harness.Busybox+"\ne2b_cpu_reservation: 0.25\ne2b_memory: 500MiB\ne2b_isolation: "+isolation+"\n")

	setEverywhere(t, c, "allow_public_ports=true")
	for _, name := range []string{"sdk", "envd", "hosts"} {
		runTests(t, c, "e2b-old", name)
		runTests(t, c, "e2b-new", name)
	}
	runTests(t, c, "e2b-new", "debian")
	runTests(t, c, "e2b-new", "uploads")
	t.Run("faults", func(t *testing.T) { withFaults(t, c) })
}

func install(t *testing.T) {
	t.Helper()
	if out, err := exec.Command("../../scripts/setup/e2b.sh").CombinedOutput(); err != nil {
		t.Fatalf("install the SDK: %v\n%s", err, out)
	}
}

// runTests runs NAME.test.mjs with one version of the SDK.
func runTests(t *testing.T, c *harness.Cluster, sdk, name string, args ...string) {
	t.Run(sdk+"-"+name, func(t *testing.T) {
		out, err := node(t, c, sdk, append([]string{"--test-reporter=tap", name + ".test.mjs"}, args...)...).CombinedOutput()
		if err != nil || !bytes.Contains(out, []byte("\n# fail 0\n")) {
			t.Errorf("%v\n%s", err, out)
		}
		for _, failure := range tapFailure.FindAllSubmatch(out, -1) { // these come last, because summaries show only the end
			t.Errorf("%s: %s", failure[1], bytes.Join(bytes.Fields(failure[2]), []byte(" ")))
		}
	})
}

// tapFailure matches the name and the error of a failed test in the report of Node.js.
var tapFailure = regexp.MustCompile(`(?s)not ok \d+ - ([^\n]*)\n.*?\n +error: (.*?)\n +(?:code:|\.\.\.\n)`)

// configure restarts the control nodes with more settings.
func configure(t *testing.T, c *harness.Cluster, settings string) {
	t.Helper()
	c.Reconfigure(t, settings)
	harness.Within(t, time.Minute, "one control node leads", c.LedByOne)
}

// node returns a command that runs Node.js with the variables of `ecsctl e2b env`. Its calls into
// sandboxes go to another control node than the one that has issued their tokens.
func node(t *testing.T, c *harness.Cluster, sdk string, args ...string) *exec.Cmd {
	t.Helper()
	return nodeWithin(t, 6*time.Minute, c, sdk, args...)
}

// nodeWithin is node with another time limit.
func nodeWithin(t *testing.T, limit time.Duration, c *harness.Cluster, sdk string, args ...string) *exec.Cmd {
	t.Helper()
	exports, stderr, code := c.Ecsctl("e2b", "env")
	module, err := filepath.Abs("../../../bin/tools/e2b/node_modules/" + sdk + "/dist/index.mjs")
	if code != 0 || err != nil {
		t.Fatalf("ecsctl e2b env: %d %s %v", code, stderr, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	script := exports + "export E2B_SANDBOX_URL=" + c.Endpoints[1] + "\n" + `exec node "$@"`
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "ECS_TEST_SDK=" + module, "ECS_TEST_IMAGE=" + harness.Busybox, "ECS_TEST_DEBIAN=" + harness.Debian(t),
		"ECS_TEST_ISOLATION=" + os.Getenv("ECS_TEST_ISOLATION")}
	return cmd
}

// withFaults does to the cluster what faults.mjs asks for.
func withFaults(t *testing.T, c *harness.Cluster) {
	lengthenGrace(t, filepath.Join(c.Dir, c.Agents()[0].Name, "config.yaml"))
	converse(t, node(t, c, "e2b-new", "faults.mjs"), func(what string) string { return cause(t, c, what) })
	if !harness.Alive(c.Agents()[0].PID) {
		cause(t, c, "start the agent") // so that it removes its containers
	}
}

// converse runs a program, and responds to each line that it prints.
func converse(t *testing.T, cmd *exec.Cmd, respond func(string) string) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	answers, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	requests, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		fmt.Fprintf(answers, "%q\n", respond(lines.Text()))
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, &stderr)
	}
}

// lengthenGrace gives a stopped agent enough time to tell the leader why it leaves, also on a busy machine.
func lengthenGrace(t *testing.T, config string) {
	text, err := os.ReadFile(config)
	if err == nil {
		err = os.WriteFile(config, regexp.MustCompile(`(?m)^grace:.*`).ReplaceAll(text, []byte("grace: 3s")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// cause does one thing to the only agent. Any other text is a command of ecsctl, whose errors it returns.
func cause(t *testing.T, c *harness.Cluster, what string) (stderr string) {
	must := func(args ...string) {
		if _, stderr, code := c.Ecsctl(args...); code != 0 {
			t.Errorf("ecsctl %s: %d %s", args, code, stderr)
		}
	}
	switch agent := c.Agents()[0]; what {
	case "kill the agent":
		harness.Signal(t, agent.PID, syscall.SIGKILL)
	case "stop the agent":
		harness.Signal(t, agent.PID, syscall.SIGTERM)
	case "have the agent leave":
		if _, said, code := c.Ecsctl("leave", "--role", "agent", "--node", agent.Name); code != 0 && !strings.Contains(said, "has left, but could not save") {
			t.Errorf("ecsctl leave: %d %s", code, said)
		}
	case "drain the node", "undrain the node":
		must("nodes", strings.Fields(what)[0], agent.Name)
	case "start the agent":
		c.Restart(t, agent)
		c.Back(t, agent)
	default:
		_, stderr, _ = c.Ecsctl(strings.Fields(what)...)
	}
	return stderr
}
