package process

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

// stageTimeout is how long a second stage may take. A program may have stopped it.
const stageTimeout = 30 * time.Second

// errUnsure is like ErrStarved, but the program may have begun to run, so the helper must not start it again.
var errUnsure = sandbox.Refuse(sandbox.Failed, "the process was killed while it started, because the container is short of CPU time or open files: "+
	"end some processes with `ecsctl top TASK --kill PID` or `--kill all`")

// stage is the helper's end of the socket to a second stage.
type stage struct {
	socket   *serial.File
	spoke    bool  // the stage has sent something
	received []int // the descriptors that the stage has sent, until a Process has them
}

func newStage() (s *stage, theirs int, err error) {
	var pair [2]int
	serial.Do(func() { pair, err = unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0) })
	if err != nil {
		return nil, -1, err
	}
	return &stage{socket: serial.NewFile(pair[0])}, pair[1], nil
}

func (s *stage) close() {
	s.socket.Close()
	for _, fd := range s.received {
		serial.Do(func() { unix.Close(fd) })
	}
}

// Read also receives the descriptors that are sent with the data.
func (s *stage) Read(p []byte) (n int, err error) {
	var control [64]byte
	var oob int
	err = s.socket.WhenReadable(func(fd int) (err error) {
		n, oob, _, _, err = unix.Recvmsg(fd, p, control[:], unix.MSG_CMSG_CLOEXEC)
		return err
	})
	if err != nil {
		return 0, err
	}
	s.spoke = s.spoke || n > 0
	messages, _ := unix.ParseSocketControlMessage(control[:oob]) // run notices missing descriptors
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m)
		s.received = append(s.received, fds...)
	}
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

// run sends the request, waits until the stage has executed the program, and gives p its streams.
func (s *stage) run(r initwire.StartRequest, p *Process) error {
	if len(initwire.AppendStartRequest(nil, r)) > initwire.MaxPayload {
		return sandbox.Refuse(sandbox.Invalid, "the arguments and variables of the command and its task have more than %d bytes", initwire.MaxPayload)
	}
	deadline := time.Now().Add(stageTimeout)
	s.socket.SetReadDeadline(deadline)
	s.socket.SetWriteDeadline(deadline)
	if initwire.NewWriter(s.socket).Send(r) != nil {
		return ErrStarved
	}
	for frames := initwire.NewReader(s); ; {
		f, err := frames.Next()
		if err == io.EOF { // the socket closes when the program is executed
			return s.giveStreams(p)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return errUnsure
		}
		if err != nil {
			return ErrStarved
		}
		if m, _ := f.Message(); f.Kind == initwire.KindFailed && m != nil {
			return refusalOf(m.(initwire.Failed))
		}
	}
}

func (s *stage) giveStreams(p *Process) error {
	switch fds := s.received; len(fds) {
	case 1:
		p.Input = serial.NewFile(fds[0])
		p.Output[0] = p.Input
	case 3:
		p.Input, p.Output[0], p.Output[1] = serial.NewFile(fds[0]), serial.NewFile(fds[1]), serial.NewFile(fds[2])
	default:
		if s.spoke { // this process has no descriptors left for the streams
			return errUnsure
		}
		return ErrStarved // the stage has ended before it could send Started
	}
	s.received = nil
	return nil
}

func refusalOf(f initwire.Failed) *sandbox.Error {
	kind := sandbox.Failed
	switch f.Reason {
	case initwire.NoCommand:
		kind = sandbox.NoProgram
	case initwire.NotExecutable:
		kind = sandbox.NotExecutable
	case initwire.BadUser:
		kind = sandbox.BadUser
	case initwire.BadWorkdir:
		kind = sandbox.BadWorkdir
	case initwire.BadArg:
		kind = sandbox.Invalid
	default:
		if errno := syscall.Errno(f.Errno); errno == syscall.EAGAIN || errno == syscall.ENOMEM {
			return ErrStarved
		}
	}
	return &sandbox.Error{Kind: kind, Message: f.Text}
}
