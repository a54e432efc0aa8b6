package run

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestWhatIsPipedInComesOut(t *testing.T) {
	s := clitest.NewService(t)
	s.Task = clitest.FinishedTask(api.OutcomeExited, 3)
	s.Runs(t, clitest.Cat())
	text := strings.Repeat("0123456789abcdef", 100_000)
	i := invoke(s)
	i.Stdin = strings.NewReader(text)
	if status := i.Run([]string{"run", "-i", "busybox", "cat"}); status != 3 || i.Out.String() != text || i.Err.String() != "" {
		t.Errorf("got status %d, %d bytes, %q, want 3 and all %d", status, len(i.Out.String()), i.Err, len(text))
	}
	if q := s.Submitted[0]; !q.OpenStdin || q.TTY {
		t.Errorf("got %+v submitted, want stdin open", q)
	}
}

func TestLostConnectionsLoseAndDoubleNothing(t *testing.T) {
	s, other := clitest.NewService(t), clitest.NewService(t)
	p := s.Runs(t, clitest.Cat())
	p.Drops = 3
	other.Program, other.State = p, api.StateFinished // the same cluster, used at the end
	text := strings.Repeat("0123456789", 30_000)
	i := invoke(s, "ECS_ENDPOINT="+s.URL+","+other.URL)
	i.Stdin = strings.NewReader(text)
	status := i.Run([]string{"run", "-i", "busybox", "cat"})
	if status != 0 || i.Out.String() != text || !strings.Contains(i.Err.String(), "the connection was lost; attaching again") {
		t.Errorf("got status %d, %d bytes, %q, want all %d, and a message", status, len(i.Out.String()), i.Err, len(text))
	}
	if len(p.Queries) != 4 {
		t.Errorf("got connections %q, want 4", p.Queries)
	}
}

func TestTerminalIsAskedFor(t *testing.T) {
	s := clitest.NewService(t)
	for _, args := range [][]string{{"run", "-t", "busybox"}, {"run", "-it", "busybox", "sh"}} {
		i := invoke(s)
		if status := i.Run(args); status != cli.ExitService || !strings.Contains(i.Err.String(), "the input device is not a TTY") {
			t.Errorf("%v: got status %d, %q", args, status, i.Err)
		}
	}
	s.State, s.Task.State, s.Task.Spec.TTY = api.StateFinished, api.StateRunning, true
	i := invoke(s)
	if status := i.Run([]string{"attach", "t1"}); status != cli.ExitUsage || !strings.Contains(i.Err.String(), "not a TTY") {
		t.Errorf("attach: got status %d, %q", status, i.Err)
	}
	if len(s.Submitted) != 0 {
		t.Errorf("got %d tasks submitted, want none", len(s.Submitted))
	}
	i = invoke(s)
	if status := i.Run([]string{"run", "-itd", "busybox", "sh"}); status != 0 || i.Out.String() != "t1\n" {
		t.Errorf("detached: got status %d, %q, want no terminal needed", status, i.Err)
	}
}

func TestCtrlCWithoutATerminalCancels(t *testing.T) {
	s := clitest.NewService(t)
	p := s.Runs(t, nil)
	s.Hold = make(chan struct{})
	in, typing, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	defer typing.Close() // it stays open, so the read must be cancelled
	i := invoke(s)
	i.Stdin = in
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "-i", "busybox"}) }()
	if _, err := typing.WriteString("typed"); err != nil {
		t.Fatal(err)
	}
	clitest.WaitFor(t, "it is typed", func() bool { in, _ := p.Typed(); return in == "typed" })
	i.Signals <- os.Interrupt
	<-s.Hold
	p.Print("", true)
	if status := <-ended; status != cli.ExitCancelled {
		t.Errorf("got status %d, want %d", status, cli.ExitCancelled)
	}
}

// pty is a terminal with a simulated user.
type pty struct {
	t             *testing.T
	person, slave *os.File
	before        *term.State
	seen          *clitest.Written
}

// newPTY connects i with a terminal.
func newPTY(t *testing.T, i *clitest.Invocation) *pty {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no pseudo-terminals here: %v", err)
	}
	if err := unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	slave, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	p := &pty{t: t, person: person, slave: slave, seen: new(clitest.Written)}
	if p.before, err = term.GetState(int(slave.Fd())); err != nil {
		t.Fatal(err)
	}
	p.size(24, 80)
	var reading sync.WaitGroup
	reading.Go(func() {
		b := make([]byte, 4096)
		for {
			n, err := person.Read(b)
			_, _ = p.seen.Write(b[:n])
			if err != nil {
				return
			}
		}
	})
	t.Cleanup(func() { _ = slave.Close(); reading.Wait(); _ = person.Close() })
	i.Stdin, i.Stdout, i.Stderr = slave, slave, slave
	return p
}

func (p *pty) size(rows, cols uint16) {
	p.t.Helper()
	if err := unix.IoctlSetWinsize(int(p.slave.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: cols}); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pty) press(keys string) {
	p.t.Helper()
	if _, err := p.person.WriteString(keys); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pty) restored() bool {
	p.t.Helper()
	now, err := term.GetState(int(p.slave.Fd()))
	if err != nil {
		p.t.Fatal(err)
	}
	return reflect.DeepEqual(now, p.before)
}

func (p *pty) shows(text string) func() bool {
	return func() bool { return strings.Contains(p.seen.String(), text) }
}

func TestTerminalIsTheProgramsUntilItEnds(t *testing.T) {
	s := clitest.NewService(t)
	s.Task = clitest.FinishedTask(api.OutcomeExited, 5)
	p := s.Runs(t, nil)
	i := invoke(s)
	tty := newPTY(t, i)
	p.Print("$ ", false)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "-it", "busybox", "sh"}) }()
	clitest.WaitFor(t, "the prompt", tty.shows("$ "))
	tty.press("a\x03\x04\x10b\r")
	clitest.WaitFor(t, "every key is sent to the program", func() bool { in, end := p.Typed(); return in == "a\x03\x04\x10b\r" && !end })
	if tty.restored() {
		t.Error("the terminal is not raw while the program uses it")
	}
	tty.size(50, 132)
	if err := syscall.Kill(os.Getpid(), syscall.SIGWINCH); err != nil {
		t.Fatal(err)
	}
	clitest.WaitFor(t, "the new size", func() bool {
		return strings.Join(p.Told(), " ") == `{"resize":{"rows":24,"cols":80}} {"resize":{"rows":50,"cols":132}}`
	})
	p.Print("\r\nbye\r\n", true)
	if status := <-ended; status != 5 || !tty.restored() {
		t.Errorf("got status %d, restored %v, want 5 and the terminal as it was", status, tty.restored())
	}
	if q := s.Submitted[0]; !q.OpenStdin || !q.TTY {
		t.Errorf("got %+v submitted", q)
	}
	if s.Cancelled != 0 {
		t.Error("Ctrl-C cancelled the task, want it sent to the program")
	}
}

func TestTaskIsLeftAndComeBackTo(t *testing.T) {
	s := clitest.NewService(t)
	s.Task = clitest.FinishedTask(api.OutcomeExited, 9)
	p := s.Runs(t, nil)
	p.Print("before\r\n$ \x1b[6n", false)
	i := invoke(s)
	tty := newPTY(t, i)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "-it", "busybox", "sh"}) }()
	clitest.WaitFor(t, "the prompt", tty.shows("$ "))
	tty.press("\x10\x11")
	if status := <-ended; status != 0 || !tty.restored() {
		t.Errorf("got status %d, restored %v, want 0 and the terminal as it was", status, tty.restored())
	}
	clitest.WaitFor(t, "how to attach again", tty.shows("ecsctl attach t1"))

	s.Mu.Lock()
	s.State, s.Task.State = api.StateFinished, api.StateRunning
	s.Task.Spec.TTY, s.Task.Spec.OpenStdin, s.Task.Attempts = true, true, []api.Attempt{{Number: 1}}
	s.Output = map[string]string{api.Stdout: "before\r\n$ \x1b[6n"}
	s.Mu.Unlock()
	back := invoke(s)
	again := newPTY(t, back)
	go func() { ended <- back.Run([]string{"attach", "t1"}) }()
	clitest.WaitFor(t, "the prompt again", again.shows("$ "))
	again.press("x")
	clitest.WaitFor(t, "what is typed", func() bool { in, _ := p.Typed(); return in == "x" })
	s.Mu.Lock()
	s.Task = clitest.FinishedTask(api.OutcomeExited, 9)
	s.Mu.Unlock()
	p.Print("after", true)
	if status := <-ended; status != 9 || !again.restored() {
		t.Errorf("got status %d, restored %v, want 9", status, again.restored())
	}
	clitest.WaitFor(t, "the last line and the new output", func() bool { return again.seen.String() == "$ after" })
}

func TestCtrlCBeforeThereIsAProgramCancels(t *testing.T) {
	s := clitest.NewService(t)
	p := s.Runs(t, nil)
	p.Waiting = "all nodes are full"
	s.Hold = make(chan struct{})
	i := invoke(s)
	tty := newPTY(t, i)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "-it", "busybox", "sh"}) }()
	clitest.WaitFor(t, "why it waits", tty.shows("all nodes are full\r\n"))
	tty.press("\x03")
	<-s.Hold
	p.Print("", true)
	if status := <-ended; status != cli.ExitCancelled || !tty.restored() {
		t.Errorf("got status %d, restored %v, want %d", status, tty.restored(), cli.ExitCancelled)
	}
}

func TestTerminalIsSetBackWhenTheServiceGoesAway(t *testing.T) {
	s := clitest.NewService(t)
	p := s.Runs(t, nil)
	i := invoke(s)
	tty := newPTY(t, i)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "-it", "busybox", "sh"}) }()
	clitest.WaitFor(t, "the size was sent", func() bool { return len(p.Told()) == 1 })
	if err := syscall.Kill(os.Getpid(), syscall.SIGQUIT); err != nil {
		t.Fatal(err)
	}
	if status := <-ended; status != cli.ExitService || !tty.restored() {
		t.Errorf("got status %d, restored %v, want %d", status, tty.restored(), cli.ExitService)
	}
}

func TestFirstCtrlCOfAnOutputTerminalIsTheProgramsAsASignal(t *testing.T) {
	s := clitest.NewService(t)
	p := s.Runs(t, nil)
	i := invoke(s)
	newPTY(t, i)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"run", "-t", "busybox", "top"}) }()
	clitest.WaitFor(t, "the size was sent", func() bool { return len(p.Told()) == 1 })
	i.Signals <- os.Interrupt
	clitest.WaitFor(t, "the signal", func() bool { return strings.Contains(strings.Join(p.Told(), " "), `{"signal":"INT"}`) })
	p.Print("", true)
	if status := <-ended; status != 0 || s.Cancelled != 0 {
		t.Errorf("got status %d, cancelled %d times, want neither", status, s.Cancelled)
	}
}

func TestKeysToLeaveByAreTakenOut(t *testing.T) {
	for _, tc := range []struct {
		typed []string
		want  string
		left  bool
	}{
		{[]string{"ab\x10\x11c"}, "", true}, {[]string{"a\x10", "\x11"}, "a", true}, {[]string{"\x10", "\x10", "\x11"}, "\x10", true},
		{[]string{"\x10a"}, "\x10a", false}, {[]string{"\x11"}, "\x11", false}, {[]string{"\x10", "b", "\x11"}, "\x10b\x11", false},
	} {
		k := keyboard{detach: func() {}, interrupt: func() bool { return false }}
		var got bytes.Buffer
		left := false
		for _, typed := range tc.typed {
			rest, leave := k.filter([]byte(typed))
			got.Write(rest)
			left = left || leave
		}
		if left != tc.left || got.String() != tc.want {
			t.Errorf("%q: got %q, left %v, want %q, %v", tc.typed, got.String(), left, tc.want, tc.left)
		}
	}
}

func TestLocalFilesGoAlong(t *testing.T) {
	dir := t.TempDir()
	odd := filepath.Join(dir, "a:b c")
	if err := os.WriteFile(odd, []byte("text\n"), 0o750); err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(dir, "binary")
	if err := os.WriteFile(binary, []byte{0xff, 0}, 0o600); err != nil {
		t.Fatal(err)
	}
	s := clitest.NewService(t)
	i := invoke(s)
	if status := i.Run([]string{"run", "-d", "--file", odd + ":/x/y", "--file", binary + ":/z:0444", "busybox"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	if got, want := clitest.Entries(t, sentInRequest(t, s.Submitted[0])), []string{"x/y 0750 5", "z 0444 2"}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for flag, says := range map[string]string{odd: "SRC:DST", odd + ":relative": "SRC:DST", "/dev/null:/x": "regular", filepath.Join(dir, "none") + ":/x": "no such file"} {
		i := invoke(s)
		if status := i.Run([]string{"run", "-d", "--file", flag, "busybox"}); status != cli.ExitService || !strings.Contains(i.Err.String(), says) {
			t.Errorf("%s: got status %d, %q, want it to say %q", flag, status, i.Err, says)
		}
	}
}
