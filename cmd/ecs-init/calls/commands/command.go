package commands

import (
	"crypto/sha256"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/cmd/ecs-init/calls/process"
	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

const (
	// A stream's buffer begins with firstBuffer bytes and grows fourfold up to sandbox.MaxKept. It
	// reaches leastBuffer even if the budget is used up.
	firstBuffer, leastBuffer = 1 << 10, 16 << 10
	// closeWait is how long the children of a command may keep its output open after its end, as in `docker exec`.
	// They may still be passing on what the command wrote, as after `exec > >(tee log)`.
	closeWait = 2 * time.Second
	// maxPipe is the most that a pipe can hold. For that many bytes after a command's end, closeWait does not
	// count the time that a slow reader takes. That many are also read when closeWait is over.
	maxPipe = 1 << 20
	// commandBytes is about how much memory a command needs without its output and description.
	commandBytes = 1 << 10
)

// command is one command. The table's lock guards it.
type command struct {
	table   *Table
	digest  [sha256.Size]byte // of its description
	started chan struct{}     // closed when process or refusal is set
	refusal error
	ended   chan struct{} // closed when status has the exit

	process *process.Process // nil before its start and after its end
	input   *input
	status  sandbox.Status
	out     [2]ring
	changed chan struct{} // closed when there is more output or more space for it, and at the end
	users   int           // calls for which its output has to stay

	readers      []*reader
	awaitsReader bool
	// These say where and when the last reader that followed the command has left.
	followedTo      sandbox.Offsets
	unfollowedSince time.Time
}

func (c *command) notifyLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *command) statusLocked() *sandbox.Status {
	s := c.status
	s.Written = sandbox.Offsets{c.out[0].end, c.out[1].end}
	return &s
}

// described returns how many bytes of the budget the command needs besides its output.
func (c *command) described() int64 {
	const stringHeader = 16
	n := commandBytes + len(c.status.Workdir)
	for _, arg := range c.status.Argv {
		n += stringHeader + len(arg)
	}
	return int64(n)
}

// supervise carries the streams of a command until it has ended, and then records how.
func (c *command) supervise(p *process.Process, in *input, spec *sandbox.Command) {
	var timedOut atomic.Bool
	stdin, kill, disarm := spec.Stdin, p.Signal, func() bool { return false }
	if spec.SpareChildren {
		kill = p.SignalAlone
	}
	if spec.Timeout > 0 {
		disarm = time.AfterFunc(spec.Timeout, func() { timedOut.Store(true); kill(syscall.SIGKILL) }).Stop
	}
	var streams sync.WaitGroup
	streams.Go(func() { in.begin(stdin) })
	for i, f := range p.Output {
		if f != nil {
			streams.Go(func() { c.collect(i, f) })
		}
	}
	<-p.Ended
	disarm() // a command that has ended in time keeps its children
	exit := &sandbox.Exit{Code: p.Status.ExitStatus(), At: time.Now(), Shortage: p.Shortage()}
	if p.Status.Signaled() {
		exit.Signal = int(p.Status.Signal())
		exit.Code, exit.TimedOut = 128+exit.Signal, timedOut.Load() && p.Status.Signal() == syscall.SIGKILL
	}
	past := time.Unix(1, 0)
	p.Input.SetWriteDeadline(past)
	for _, f := range p.Output {
		if f != nil {
			f.SetReadDeadline(past) // this tells collect of the end
		}
	}
	streams.Wait()
	p.Input.Close() // the end of a terminal hangs up on the children that still use it
	if p.Output[1] != nil {
		go discardRest(p.Output[0])
		go discardRest(p.Output[1])
	}
	c.finish(exit)
}

func (c *command) finish(exit *sandbox.Exit) {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range c.out {
		if c.out[i].end == 0 {
			t.free += c.out[i].discard()
		}
	}
	c.status.Exit, c.process = exit, nil
	close(c.ended)
	c.notifyLocked()
	t.retireLocked(c)
}

// collect reads one stream until it is closed, but not for much longer than closeWait after the process has ended.
func (c *command) collect(stream int, f *serial.File) {
	var total int
	var err error
	read := func(fd int) error {
		n, err := c.read(stream, fd)
		total += n
		return err
	}
	for err == nil {
		c.awaitSpace(stream)
		err = f.WhenReadable(read)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	deadline := time.Now().Add(closeWait)
	for total, err = 0, nil; err == nil; {
		before := time.Now()
		if c.awaitSpace(stream); total < maxPipe {
			deadline = deadline.Add(time.Since(before))
		}
		f.SetReadDeadline(deadline)
		err = f.WhenReadable(read)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	// This process may have had no CPU time meanwhile, so the pipe can still hold output of the command itself.
	for total, err = 0, nil; err == nil && total < maxPipe; {
		c.awaitSpace(stream)
		err = f.Control(read)
	}
}

// read reads what fits without waiting. The end of the stream is an error.
func (c *command) read(stream, fd int) (int, error) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	space, _ := c.spaceLocked(stream)
	if len(space) == 0 { // a new reader needs what was to be overwritten
		return 0, nil
	}
	n, err := unix.Read(fd, space)
	switch {
	case err != nil:
		return 0, err
	case n == 0:
		return 0, unix.EPIPE
	}
	c.out[stream].advance(n)
	c.notifyLocked()
	return n, nil
}

// spaceLocked returns where the next bytes of a stream go. If there is no space, wait is after how
// long there will be some even without a change, or 0.
func (c *command) spaceLocked(stream int) (space []byte, wait time.Duration) {
	r, t := &c.out[stream], c.table
	if larger := max(firstBuffer, 4*r.size()); r.full() && larger <= sandbox.MaxKept && (t.makeRoomLocked(larger-r.size()) || larger <= leastBuffer) {
		t.free -= larger - r.size()
		r.resize(larger)
	}
	keep, followed := r.end, false
	for _, reader := range c.readers {
		keep, followed = min(keep, reader.at[stream]), followed || reader.follows
	}
	if left := c.readerDueLocked(); !followed && left > 0 {
		keep, wait = min(keep, c.followedTo[stream]), left
	}
	return r.space(keep), wait
}

// readerDueLocked returns for how much longer the command's unread output is kept for a reader to come.
func (c *command) readerDueLocked() time.Duration {
	if !c.awaitsReader {
		return 0
	}
	return time.Until(c.unfollowedSince.Add(sandbox.ReaderWait))
}

func (c *command) awaitSpace(stream int) {
	for {
		c.table.mu.Lock()
		space, wait := c.spaceLocked(stream)
		changed := c.changed
		c.table.mu.Unlock()
		if len(space) > 0 {
			return
		}
		var over <-chan time.Time
		if wait > 0 {
			over = time.After(wait)
		}
		select {
		case <-changed:
		case <-over:
		}
	}
}

// discardRest reads what the children of an ended command write. If the pipe were closed, a server
// that was started with "&" would die of SIGPIPE at its next line of output.
func discardRest(f *serial.File) {
	defer f.Close()
	f.SetReadDeadline(time.Time{})
	for buf := make([]byte, 4<<10); ; {
		if _, err := f.Read(buf); err != nil {
			return
		}
	}
}
