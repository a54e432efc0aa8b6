//go:build engine || full

package integration

import (
	"bufio"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestRunFeelsLikeDockerRun(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	out, errOut, code := c.Ecsctl("run", harness.Busybox, "sh", "-c", "echo out; echo err >&2; exit 42")
	if out != "out\n" || errOut != "err\n" || code != 42 {
		t.Errorf("got %q %q exit %d, want out, err, 42", out, errOut, code)
	}
	out, _, code = c.Ecsctl("run", "-e", "WHO=you", "-w", "/tmp", "-u", "1000", "--label", "a=b", harness.Busybox, "sh", "-c", `echo $WHO $(pwd) $(id -u)`)
	if out != "you /tmp 1000\n" || code != 0 {
		t.Errorf("got %q exit %d", out, code)
	}
	if _, errOut, code = c.Ecsctl("run", harness.Busybox, "/no-such"); code != 127 || !strings.Contains(errOut, "no-such") {
		t.Errorf("no such command: got %q exit %d, want 127 and the reason", errOut, code)
	}
	if _, errOut, _ = c.Ecsctl("run", harness.Busybox, "ping", "-c1", "-W1", "192.0.2.1"); !strings.Contains(errOut, "--network") && !strings.Contains(errOut, "--cap-add") {
		t.Errorf("got %q, want a hint how to request the missing permission", errOut)
	}
	out, errOut, code = c.Ecsctl("run", "-m", "512m", "--shm-size", "300m", "--ulimit", "nofile=100:200", harness.Busybox, "sh", "-c",
		"df -m /dev/shm | awk 'NR==2 {print $2}'; ulimit -n; ulimit -Hn")
	if out != "300\n100\n200\n" || code != 0 {
		t.Errorf("limits: got %q %q exit %d, want those of the flags", out, errOut, code)
	}
	if _, errOut, code = c.Ecsctl("run", "--cap-add", "default", harness.Busybox, "chown", "1000", "/tmp"); code != 0 {
		t.Errorf("Docker's capabilities: got %q exit %d", errOut, code)
	}
	const many = "for i in $(seq 400); do sleep 60 & done; echo all"
	if out, errOut, _ = c.Ecsctl("run", harness.Busybox, "sh", "-c", many); out != "" || !strings.Contains(errOut, "limit of 256 processes and threads, which can be up to 4096: try a higher --pids-limit") {
		t.Errorf("400 processes: got %q %q, want the limit and its flag", out, errOut)
	}
	if out, errOut, _ = c.Ecsctl("run", "--pids-limit", "500", harness.Busybox, "sh", "-c", many); out != "all\n" {
		t.Errorf("400 processes with --pids-limit 500: got %q %q", out, errOut)
	}
	out, errOut, code = c.Ecsctl("run", "--timeout", "2s", harness.Busybox, "sh", "-c", `trap "echo saved; exit 0" TERM; while :; do sleep 0.1; done`)
	if out != "saved\n" || code != 124 {
		t.Errorf("timeout: got %q, %q exit %d, want saved and 124", out, errOut, code)
	}
}

// TestRunShowsAllOutput runs programs that write more than a task keeps.
func TestRunShowsAllOutput(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	if out, errOut, code := c.Ecsctl("run", harness.Busybox, "head", "-c", "3000000", "/dev/zero"); len(out) != 3_000_000 || code != 0 {
		t.Errorf("got %d bytes, %q exit %d, want 3000000", len(out), errOut, code)
	}
	const many = "yes | head -n 999999; echo END"
	if out, errOut, code := c.Ecsctl("run", harness.Busybox, "sh", "-c", many); len(out) != 2*999_999+4 || !strings.HasSuffix(out, "\nEND\n") || code != 0 {
		t.Errorf("got %d bytes, %q exit %d, want all and END", len(out), errOut, code)
	}
	out, errOut, code := c.Ecsctl("run", "--max-output", "100KiB", "--name", "cut", harness.Busybox, "sh", "-c", many)
	if len(out) != 2*999_999+4 || errOut != "" || code != 0 {
		t.Errorf("got %d bytes, %q exit %d, want all of them", len(out), errOut, code)
	}
	out, errOut, code = c.Ecsctl("logs", "cut")
	if len(out) != 104<<10 || !strings.HasSuffix(out, "\nEND\n") || !strings.Contains(errOut, "are missing here") || code != 1 {
		t.Errorf("got %d bytes, %q exit %d, want the beginning, what is missing, END, and exit 1", len(out), errOut, code)
	}
}

func TestRunStreamsAndCtrlCCancels(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	cmd := exec.Command(filepath.Join(harness.Binaries, "ecsctl"), "run", "--label", "test=ctrl-c", harness.Busybox, "sh", "-c", "echo first; sleep 60")
	cmd.Env = append(c.Env(), "ECS_ENDPOINT="+c.Endpoints[1])
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil || line != "first\n" {
		t.Fatalf("got %q %v while it runs, want the first line", line, err)
	}
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err == nil {
		t.Error("got exit 0 after Ctrl-C")
	}
	harness.Within(t, 15*time.Second, "the task is cancelled", func() bool {
		status, _, body := c.Get(0, "/v2/tasks?label=test%3Dctrl-c")
		var list api.TaskList
		return status == 200 && json.Unmarshal(body, &list) == nil && len(list.Tasks) == 1 && list.Tasks[0].Outcome == api.OutcomeCancelled
	})
}

func TestTablesAndJSON(t *testing.T) {
	c := sharedCluster(t)
	task := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("echo logged")})
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"tasks", "ls"}, task.ID},
		{[]string{"tasks", "show", task.ID}, "exited"},
		{[]string{"tasks", "logs", task.ID}, "logged\n"},
		{[]string{"nodes", "ls"}, "ready"},
		{[]string{"cluster", "status"}, "leader"},
	} {
		out, errOut, code := c.Ecsctl(tc.args...)
		if code != 0 || !strings.Contains(strings.ToLower(out), tc.want) {
			t.Errorf("ecsctl %v: exit %d\n%s%s\nwant %q in it", tc.args, code, out, errOut, tc.want)
		}
		if tc.args[1] == "logs" {
			continue
		}
		out, errOut, code = c.Ecsctl(append(tc.args, "--json")...)
		if code != 0 || !json.Valid([]byte(out)) {
			t.Errorf("ecsctl %v --json: exit %d\n%s%s", tc.args, code, out, errOut)
		}
	}
}

func TestDevSaysWhatIsInTheWay(t *testing.T) {
	c := sharedCluster(t)
	up := func(args ...string) (string, error) {
		out, err := exec.Command(filepath.Join(harness.Binaries, "ecsctl"), append([]string{"dev", "up"}, args...)...).CombinedOutput()
		return string(out), err
	}
	port := c.Endpoints[0][strings.LastIndex(c.Endpoints[0], ":")+1:]
	if out, err := up("--dir", filepath.Join(t.TempDir(), "dev"), "--http-port", port); err == nil || !strings.Contains(out, port) {
		t.Errorf("busy port: got %v %q, want the port named", err, out)
	}
	if out, err := up("--dir", c.Dir, "--http-port", "1"); err == nil || !strings.Contains(out, "dev down") {
		t.Errorf("used directory: got %v %q, want the remedy", err, out)
	}
	out, err := exec.Command(filepath.Join(harness.Binaries, "ecsctl"), "dev", "status", "--json", "--dir", c.Dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	status := harness.DecodeJSON[cluster](t, out)
	leaders := 0
	for _, n := range status.Nodes {
		if n.Leader {
			leaders++
		}
	}
	if len(status.Nodes) != 6 || leaders != 1 {
		t.Errorf("got %d nodes and %d leaders in %s, want 6 and 1", len(status.Nodes), leaders, out)
	}
}
