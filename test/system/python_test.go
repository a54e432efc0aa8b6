//go:build full

package system

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"ecs/internal/pki"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

// TestPythonClient installs the Python client in both ways into empty virtual environments, without
// a package index. One of them runs the examples of the manual, and the other one the tests in
// proto/python/tests, the last of which kills the leader.
func TestPythonClient(t *testing.T) {
	t.Parallel()
	source, err := filepath.Abs("../../proto/python")
	if err != nil {
		t.Fatal(err)
	}
	c := ownCluster(t, "--agents", "2", "--agent-cpus", "2")
	p := python{dir: t.TempDir(), env: append(c.Env(),
		"PATH="+harness.Binaries+":"+os.Getenv("PATH"), "PYTHONPATH=", "PYTHONDONTWRITEBYTECODE=1", "ECS_TEST_IMAGE="+harness.Busybox)}

	// The repository is a new one, so that the test sees changes that are not committed.
	p.run(t, "sh", "-ec", `mkdir -p clone/proto clone/internal; cp -r "$1" clone/proto/; cp -r "$1/../../internal/version" clone/internal/; cd clone
		export GIT_CONFIG_GLOBAL=/dev/null; git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm client`, "sh", source)
	fromGit := p.install(t, "from-git", "git+file://"+p.dir+"/clone#subdirectory=proto/python")
	wheel := p.run(t, "python3", source+"/wheel_backend.py", ".", "1.2.3") // as ops/package/dist does
	fromWheel := p.install(t, "from-wheel", "./"+strings.TrimSpace(wheel))

	for _, page := range []string{"clients/python.md", "batches/examples.md"} {
		t.Run(page, func(t *testing.T) {
			program, want := pythonExamples(t, "../../docs/"+page)
			if got := p.run(t, fromGit, "-c", strings.NewReplacer(images.Demo, harness.Busybox, "python:3.13", harness.Debian(t)).Replace(program)); got != want {
				t.Errorf("the examples print:\n%s\nbut the page says:\n%s", got, want)
			}
		})
	}
	unittest := func(t *testing.T, env []string, args ...string) {
		t.Helper()
		with := python{dir: p.dir, env: slices.Concat(p.env, env)}
		with.run(t, fromWheel, append([]string{"-X", "dev", "-m", "unittest", "discover", "-v", "-s", source + "/tests"}, args...)...)
	}
	t.Run("fake nodes", func(t *testing.T) { unittest(t, certificateForPython(t)) })
	t.Run("tasks", func(t *testing.T) { unittest(t, nil, "-p", "on_cluster.py", "-k", ".Tasks.") })
	t.Run("batches", func(t *testing.T) { unittest(t, nil, "-p", "on_cluster.py", "-k", ".Batches.") })
	t.Run("whole batches", func(t *testing.T) { unittest(t, nil, "-p", "on_cluster.py", "-k", ".WholeBatches.") })
	t.Run("nightly", func(t *testing.T) {
		unittest(t, []string{"ECS_TEST_SHELL_IMAGE=" + images.ShellEntry}, "-p", "nightly_on_cluster.py")
	})
	t.Run("pandas", func(t *testing.T) { // only the system's interpreter has it
		p.run(t, "env", "PYTHONPATH="+source, "/usr/bin/python3", "-m", "unittest", "discover", "-s", source+"/tests", "-p", "with_pandas.py")
	})
	t.Run("asyncio", func(t *testing.T) { unittest(t, nil, "-p", "on_cluster.py", "-k", ".Asyncio.") })
	t.Run("sandboxes", func(t *testing.T) { unittest(t, nil, "-p", "on_cluster.py", "-k", ".Sandboxes.") })
	t.Run("pauses", func(t *testing.T) { unittest(t, nil, "-p", "pauses_on_cluster.py") })
	t.Run("identity", func(t *testing.T) { unittest(t, nil, "-p", "identity_on_cluster.py") })
	t.Run("code and links", func(t *testing.T) {
		unittest(t, []string{"ECS_TEST_PYTHON_IMAGE=" + harness.Debian(t)}, "-p", "code_on_cluster.py")
	})
	t.Run("lost leader", func(t *testing.T) {
		leader := c.leaderNode(t)
		others := slices.DeleteFunc(slices.Clone(c.Endpoints), func(e string) bool { return e == leader.HTTP })
		env := []string{"ECS_ENDPOINT=" + leader.HTTP + "," + strings.Join(others, ","), "ECS_TEST_LEADER_PID=" + strconv.Itoa(leader.PID)}
		unittest(t, env, "-p", "on_cluster.py", "-k", ".LostLeader.")
		harness.Within(t, 10*time.Second, "the leader is dead", func() bool { return !harness.Alive(leader.PID) })
	})
}

// python runs programs in a directory, with the variables for a cluster.
type python struct {
	dir string
	env []string
}

// run returns the stdout of a program that has to succeed.
func (p python) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = p.dir, p.env, &stderr, 10*time.Second
	stdout, err := cmd.Output()
	if err != nil || strings.Contains(stderr.String(), "Ran 0 tests") {
		t.Fatalf("%s: %v\n%s%s", program, errors.Join(err, ctx.Err()), stdout, &stderr)
	}
	return string(stdout)
}

// install creates a virtual environment with one package, and returns its interpreter.
func (p python) install(t *testing.T, name, requirement string) string {
	t.Helper()
	interpreter := filepath.Join(p.dir, name, "bin/python")
	p.run(t, "python3", "-m", "venv", name)
	p.run(t, interpreter, "-m", "pip", "--isolated", "install", "--no-index", "--no-cache-dir", "--disable-pip-version-check", requirement)
	if found, _ := filepath.Glob(filepath.Join(p.dir, name, "lib/*/site-packages/ecs/py.typed")); len(found) != 1 {
		t.Fatalf("%s has not installed py.typed, so type checkers would ignore the annotations", requirement)
	}
	return interpreter
}

// pythonExamples returns the blocks of Python on a page as one program, and the blocks of text as what it prints.
func pythonExamples(t *testing.T, page string) (program, prints string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	blocks := map[string]string{}
	for _, m := range regexp.MustCompile("(?ms)^```(python|text)\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		blocks[m[1]] += m[2]
	}
	if len(blocks) != 2 {
		t.Fatalf("%s has no examples with their output", page)
	}
	return blocks["python"], blocks["text"]
}

// certificateForPython returns the variable that names a directory with an authority, and with the
// certificate for 127.0.0.1 and the key that a control node would get from it.
func certificateForPython(t *testing.T) []string {
	t.Helper()
	ca, err := pki.NewCA("python", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	chain, key, err := ca.IssuePublic([]string{"127.0.0.1"}, time.Now(), time.Hour)
	if err := errors.Join(err, os.WriteFile(dir+"/ca.crt", ca.CertPEM(), 0o600), os.WriteFile(dir+"/node.pem", slices.Concat(key, chain), 0o600)); err != nil {
		t.Fatal(err)
	}
	return []string{"ECS_TEST_TLS=" + dir}
}

// leaderNode returns the control node that leads now.
func (c *cluster) leaderNode(t *testing.T) harness.Node {
	t.Helper()
	harness.Within(t, time.Minute, "one control node leads", c.LedByOne)
	_, _, body := c.Get(0, "/v2/cluster")
	info := harness.DecodeJSON[api.Cluster](t, body)
	for _, m := range info.Members {
		for _, n := range c.Nodes {
			if m.ID == info.Leader && n.Role == "control" && strings.HasSuffix(n.HTTP, m.HTTP) {
				return n
			}
		}
	}
	t.Fatalf("the leader is not among the nodes: %s", body)
	return harness.Node{}
}
