package main

import (
	"fmt"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/container/privilege"
)

// stage is PID 1's end of the socket to the second stage. PID 1 sends the StartRequest frame.
// The second stage sends the terminal, if there is one, with Started right before it
// executes the program, and Failed if that was not possible.
type stage struct {
	fd       int // -1 once the program was executed or can't be any more
	reader   *initwire.Reader
	terminal int // a received file descriptor, or -1
	started  *initwire.Started
	failed   *initwire.Failed
}

// pipes are PID 1's ends of the program's standard streams.
type pipes struct{ stdin, stdout, stderr int }

// launchAsReserved changes PID 1 to its own user and starts the second stage with all of its capabilities.
func launchAsReserved() (pid int, s *stage, ends pipes, err error) {
	if inGVisor { // it has no ambient capabilities, so only root can pass them on
		if pid, s, ends, err = launch(0); err == nil {
			_, err = becomeReserved()
		}
		return pid, s, ends, err
	}
	caps, err := becomeReserved()
	if err != nil {
		return 0, nil, pipes{}, err
	}
	return launch(caps)
}

// launch starts the second stage with these ambient capabilities.
func launch(caps uint64) (pid int, s *stage, ends pipes, err error) {
	var ours, theirs [4]int
	for i := range 3 {
		if ours[i], theirs[i], err = openPipe(i == 0); err != nil {
			return 0, nil, pipes{}, err
		}
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, nil, pipes{}, fmt.Errorf("make a socket for the second stage: %w", err)
	}
	ours[3], theirs[initwire.StageFD] = pair[0], pair[1]
	attr := &syscall.ProcAttr{
		Dir: "/",
		// One thread is enough, and garbage collection is not worth it.
		Env: []string{"GOMAXPROCS=1", "GOGC=off", initwire.GVisorEnv + "=" + os.Getenv(initwire.GVisorEnv)},
		Sys: &syscall.SysProcAttr{AmbientCaps: privilege.Numbers(caps)},
	}
	for _, fd := range theirs {
		attr.Files = append(attr.Files, uintptr(fd))
		defer unix.Close(fd)
	}
	if pid, err = syscall.ForkExec(initwire.Path, []string{initwire.Path, secondStage}, attr); err != nil {
		return 0, nil, pipes{}, fmt.Errorf("start the second stage: %w", err)
	}
	s = &stage{fd: ours[3], terminal: -1}
	s.reader = initwire.NewReader(s)
	return pid, s, pipes{ours[0], ours[1], ours[2]}, nil
}

// openPipe makes a pipe and returns PID 1's end and the program's. The program may open
// it again as /dev/stderr, whatever its user.
func openPipe(input bool) (ours, theirs int, err error) {
	var p [2]int
	if inGVisor {
		p, err = namedPipe()
	} else {
		err = unix.Pipe2(p[:], unix.O_CLOEXEC)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("make a pipe: %w", err)
	}
	ours, theirs = p[0], p[1]
	if input {
		ours, theirs = p[1], p[0]
	}
	if err := unix.Fchmod(ours, 0o666); err != nil {
		return 0, 0, fmt.Errorf("make a pipe accessible to all users: %w", err)
	}
	// The program's end stays blocking, as programs expect it.
	if err := unix.SetNonblock(ours, true); err != nil {
		return 0, 0, fmt.Errorf("make a pipe non-blocking: %w", err)
	}
	return ours, theirs, nil
}

// sendRequest sends the start request to the second stage.
func (s *stage) sendRequest(f initwire.Frame) error { return initwire.NewWriter(s).Pass(f) }

// Write writes all of p. The second stage does nothing else than read it.
func (s *stage) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n, err := unix.Write(s.fd, rest)
		if err != nil && err != unix.EINTR {
			return 0, err
		}
		rest = rest[max(n, 0):]
	}
	return len(p), nil
}

// Read does not block. It also receives a file descriptor sent with the data.
func (s *stage) Read(p []byte) (int, error) {
	var control [64]byte
	n, oob, _, _, err := unix.Recvmsg(s.fd, p, control[:], unix.MSG_DONTWAIT|unix.MSG_CMSG_CLOEXEC)
	switch {
	case err == unix.EAGAIN || err == unix.EINTR:
		return 0, errAgain
	case err != nil:
		return 0, err
	}
	if fd, ok := passedFD(control[:oob]); ok {
		s.terminal = fd
	}
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

func passedFD(control []byte) (int, bool) {
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil || len(messages) != 1 {
		return -1, false
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return -1, false
	}
	return fds[0], true
}

// readMessages reads the messages of the second stage. Its socket closes when the program
// is executed, or when the second stage ends.
func (s *stage) readMessages() {
	for s.fd >= 0 {
		f, err := s.reader.Next()
		if err == errAgain {
			return
		}
		if err != nil {
			unix.Close(s.fd)
			s.fd, s.reader = -1, nil
			return
		}
		switch m, _ := f.Message(); m := m.(type) {
		case initwire.Started:
			s.started = &m
		case initwire.Failed:
			s.failed = &m
		}
	}
}
