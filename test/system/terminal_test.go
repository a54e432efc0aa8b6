//go:build full

package system

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"al.essio.dev/pkg/shellescape"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// terminal is a real terminal in tmux, which the test can type into and read.
type terminal struct {
	t      *testing.T
	socket string
}

// newTerminal runs a command in a terminal of 80 by 24. The terminal stays open when the
// command has ended.
func newTerminal(t *testing.T, env []string, command ...string) *terminal {
	t.Helper()
	dir, err := os.MkdirTemp("", "tmux") // short, because it contains a socket
	if err != nil {
		t.Fatal(err)
	}
	term := &terminal{t, filepath.Join(dir, "s")}
	t.Cleanup(func() {
		_ = exec.Command("tmux", "-S", term.socket, "kill-server").Run()
		os.RemoveAll(dir)
	})
	cmd := exec.Command("tmux", "-S", term.socket, "-f", "/dev/null", "new-session", "-d", "-x", "80", "-y", "24",
		shellescape.QuoteCommand(command)+`; echo "[exit $?]"; stty -a | tr ' ;' '\n' | grep -E '^-?(icanon|echo)$'; exec sleep 1000`)
	cmd.Env = append(append(os.Environ(), "TERM=xterm", "LC_ALL=C.UTF-8"), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("tmux: %v\n%s", err, out)
	}
	return term
}

func (term *terminal) tmux(args ...string) string {
	term.t.Helper()
	out, err := exec.Command("tmux", append([]string{"-S", term.socket}, args...)...).CombinedOutput()
	if err != nil {
		term.t.Fatalf("tmux %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// enter types text and presses Enter.
func (term *terminal) enter(text string) {
	term.t.Helper()
	term.tmux("send-keys", "-l", text)
	term.press("Enter")
}

func (term *terminal) press(keys ...string) {
	term.t.Helper()
	term.tmux(append([]string{"send-keys"}, keys...)...)
}

// screen returns the visible text without trailing spaces.
func (term *terminal) screen() string {
	term.t.Helper()
	var lines []string
	for line := range strings.Lines(term.tmux("capture-pane", "-p")) {
		lines = append(lines, strings.TrimRight(line, " \n"))
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n")
}

// shows waits until the screen matches the pattern.
func (term *terminal) shows(what, pattern string) string {
	term.t.Helper()
	wanted := regexp.MustCompile(pattern)
	var last string
	for end := time.Now().Add(time.Minute); ; <-time.After(50 * time.Millisecond) {
		if last = term.screen(); wanted.MatchString(last) {
			return last
		}
		if time.Now().After(end) {
			term.t.Fatalf("the terminal does not show %s (%s):\n%s", what, pattern, last)
		}
	}
}

// inTerminal runs ecsctl in a new terminal.
func (c *cluster) inTerminal(t *testing.T, args ...string) *terminal {
	t.Helper()
	return newTerminal(t, c.Variables(), append([]string{filepath.Join(harness.Binaries, "ecsctl")}, args...)...)
}

func TestShellInARealTerminal(t *testing.T) {
	c := sharedCluster(t)
	term := c.inTerminal(t, "run", "-it", "-e", "PS1=ready> ", harness.Busybox, "sh")
	term.shows("the prompt", `ready>$`)
	term.enter("echo $((6 * 7)) $(stty size)")
	term.shows("the answer of the shell, and the size", `\n42 24 80\s+ready>$`)

	term.tmux("resize-window", "-x", "100", "-y", "30")
	// The size reaches ecsctl through a signal, so keys that are typed later can overtake it.
	term.enter(`while [ "$(stty size)" = "24 80" ]; do sleep 0.1; done; echo now $(stty size)`)
	term.shows("the new size", `\nnow 30 100\s+ready>$`)

	// The program uses the whole screen, which is restored afterwards.
	term.enter("seq 1 60 > /tmp/n; vi /tmp/n")
	term.shows("vi", `(?s)^1\n2\n.*29\n.*/tmp/n`)
	term.press("G")
	term.shows("the end of the file", `(?m)^60$`)
	term.enter(":q!")
	term.shows("the prompt again", `ready>$`)

	// The shell loses a Ctrl-C that arrives before it has handed the terminal to the command,
	// so the test waits for output of the command itself.
	term.enter("(echo asleep; exec sleep 1000)")
	term.shows("that the command is running", `\nasleep$`)
	term.press("C-c")
	term.shows("the shell, which is still running", `\^C\s+ready>$`)
	term.enter("echo code $?")
	term.shows("that the sleep was interrupted", `\ncode 130\s+ready>$`)
	term.enter("(exit 9)")
	term.shows("the prompt again", `\(exit 9\)\s+ready>$`)
	term.press("C-d")
	term.shows("the program's own status and the terminal as it was", `\[exit 9\]\nicanon\necho$`)
}

// TestTerminalOutlivesItsConnection kills the control node through which a terminal is
// attached, and then detaches and attaches again.
func TestTerminalOutlivesItsConnection(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "3", "--agents", "1", "--zones", "a,b,c")
	term := c.inTerminal(t, "run", "-it", "-e", "PS1=ready> ", harness.Busybox, "sh")
	term.shows("the prompt", `ready>$`)
	term.enter("secret=$((40 + 2))")
	term.shows("that the shell has run the line", `2\)\)\s+ready>$`)
	ids := c.List(t)
	if len(ids) != 1 {
		t.Fatalf("got %d tasks, want the shell", len(ids))
	}
	through := c.attachedThrough(t, term)
	harness.Signal(t, through.PID, syscall.SIGKILL)
	term.shows("the loss", `attaching again`)
	term.enter("echo the secret is $secret")
	term.shows("the same shell", `(?m)^the secret is 42`)

	term.press("C-p", "C-q")
	term.shows("how to come back", `detached; task`)
	back := c.inTerminal(t, "attach", ids[0].ID)
	back.enter("")
	back.shows("the prompt", `ready>$`)
	back.enter("echo still $secret; exit 3")
	back.shows("the same shell and its status", `(?s)still 42.*\[exit 3\]`)
	if got := c.Await(t, ids[0].ID, time.Minute); got.Outcome != api.OutcomeExited || harness.CodeOf(got) != "3" || len(got.Attempts) != 1 {
		t.Errorf("got %s %s after %d attempts, want exited 3 after 1", got.Outcome, harness.CodeOf(got), len(got.Attempts))
	}
}

// attachedThrough returns the control node to which the terminal's ecsctl is connected,
// according to the kernel.
func (c *cluster) attachedThrough(t *testing.T, term *terminal) harness.Node {
	t.Helper()
	shell, err := strconv.Atoi(strings.TrimSpace(term.tmux("display-message", "-p", "#{pane_pid}")))
	if err != nil {
		t.Fatal(err)
	}
	child, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", shell, shell))
	pid := shell
	if words := strings.Fields(string(child)); err == nil && len(words) > 0 {
		pid, _ = strconv.Atoi(words[0])
	}
	sockets := socketsOf(pid)
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(table)) {
		words := strings.Fields(line)
		if len(words) < 10 || words[3] != "01" || !sockets[words[9]] {
			continue
		}
		_, hex, _ := strings.Cut(words[2], ":")
		port, _ := strconv.ParseInt(hex, 16, 32)
		for _, n := range c.Nodes {
			if strings.HasSuffix(n.HTTP, fmt.Sprintf(":%d", port)) {
				return n
			}
		}
	}
	t.Fatalf("process %d has no connection to a control node:\n%s", pid, table)
	return harness.Node{}
}

// socketsOf returns the inodes of a process's sockets.
func socketsOf(pid int) map[string]bool {
	all := make(map[string]bool)
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, file := range files {
		name, _ := os.Readlink(file)
		if inode, ok := strings.CutPrefix(name, "socket:["); ok {
			all[strings.TrimSuffix(inode, "]")] = true
		}
	}
	return all
}

func TestTheProgramFindsTheTerminalsSize(t *testing.T) {
	c := sharedCluster(t)
	got := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, TTY: true, TTYSize: &api.TerminalSize{Rows: 50, Cols: 132}, Command: harness.Sh("stty size")})
	if text := string(harness.Content(t, got.Stdout)); strings.TrimSpace(text) != "50 132" {
		t.Errorf("got %q, want 50 132", text)
	}
}
