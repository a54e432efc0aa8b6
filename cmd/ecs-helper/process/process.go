// Package process starts the helper's processes through the second stage of ecs-init, which gives them
// the same user, capabilities and limits as a task's program, and waits for their end.
package process

import (
	"cmp"
	"os"
	"os/signal"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/sandbox"
)

// maxStarting is how many second stages run at once. Each has several threads, which count as
// processes of the task.
const maxStarting = 2

// ErrStarved is the refusal for a process that could not be started, or that ended without a word.
var ErrStarved = sandbox.Refuse(sandbox.TooMany,
	"no process could be started in the container, which has probably reached its limit of processes or memory: end some processes, or raise resources.pids or resources.memory")

// Process is a process that was started. Its files belong to the caller.
type Process struct {
	PID int
	// Input and Output are its standard streams. A terminal is both Input and Output[0], and Output[1] is nil.
	Input  *os.File
	Output [2]*os.File
	// Ended is closed when the process has ended. Status is valid from then on.
	Ended  chan struct{}
	Status unix.WaitStatus

	starter *Starter
}

// Signal sends a signal to the process group, and reports whether the process was still there.
func (p *Process) Signal(s syscall.Signal) bool {
	p.starter.mu.Lock() // so that the id is not freed meanwhile
	defer p.starter.mu.Unlock()
	if p.starter.children[p.PID] != p {
		return false
	}
	return unix.Kill(-p.PID, s) == nil || unix.Kill(p.PID, s) == nil // a second stage has no group yet
}

// Starter starts processes in the helper's container. Its methods may be called concurrently.
type Starter struct {
	task     initwire.StartRequest
	null     *os.File
	starting chan struct{}
	exits    chan os.Signal

	mu       sync.Mutex
	children map[int]*Process
}

// NewStarter returns a Starter whose processes take their defaults from the task's start request.
// null is /dev/null, which was opened before a program could replace it. Reap must be running.
func NewStarter(task initwire.StartRequest, null *os.File) *Starter {
	s := &Starter{task: task, null: null, starting: make(chan struct{}, maxStarting), exits: make(chan os.Signal, 1), children: map[int]*Process{}}
	signal.Notify(s.exits, syscall.SIGCHLD)
	return s
}

// Reap notes the end of each process. It waits for signals, because a blocking wait would occupy a
// thread. It never returns.
func (s *Starter) Reap() {
	for range s.exits {
		for s.reapOne() {
		}
	}
}

func (s *Starter) reapOne() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var status unix.WaitStatus
	pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WALL, nil)
	// A process that asked to be traced stops for its parent, which is not its end.
	if p := s.children[pid]; p != nil && (status.Exited() || status.Signaled()) {
		delete(s.children, pid)
		p.Status = status
		close(p.Ended)
	}
	return pid > 0 || err == unix.EINTR
}

// Workdir returns the task's working directory.
func (s *Starter) Workdir() string { return cmp.Or(s.task.Workdir, "/") }

// Start starts a command. Its errors are *sandbox.Error.
func (s *Starter) Start(c *sandbox.Command) (*Process, error) {
	r := s.request(c.Argv, c.User)
	r.Env, r.Rlimits, r.Workdir = mergeEnv(s.task.Env, c.Env), s.task.Rlimits, c.Workdir
	if !path.IsAbs(c.Workdir) && !sandbox.InHome(c.Workdir) {
		r.Workdir = path.Join(s.Workdir(), c.Workdir)
	}
	if c.TTY != nil {
		r.TTY = &initwire.Size{Rows: c.TTY.Rows, Cols: c.TTY.Cols}
	} else if !c.OpenStdin && len(c.Stdin) == 0 {
		r.Stdin = initwire.StdinNone
	}
	return s.start(r)
}

// StartOwn starts one of our own programs as a user. Of the task's variables it gets only HOME.
func (s *Starter) StartOwn(argv []string, user string) (*Process, error) {
	r := s.request(argv, user)
	r.Workdir, r.Env = "/", []string{"GOMAXPROCS=1"}
	for _, e := range s.task.Env {
		if strings.HasPrefix(e, "HOME=") {
			r.Env = append(r.Env, e)
		}
	}
	return s.start(r)
}

func (s *Starter) request(argv []string, user string) initwire.StartRequest {
	return initwire.StartRequest{Argv: argv, User: cmp.Or(user, s.task.User), Stdin: initwire.StdinStream,
		OOMScoreAdj: s.task.OOMScoreAdj, Caps: s.task.Caps, Umask: s.task.Umask}
}

// mergeEnv returns the variables of both lists. Of those with the same name it keeps the last.
func mergeEnv(base, over []string) (env []string) {
	at := map[string]int{}
	for _, e := range slices.Concat(base, over) {
		name, _, _ := strings.Cut(e, "=")
		if i, known := at[name]; known {
			env[i] = e
			continue
		}
		at[name] = len(env)
		env = append(env, e)
	}
	return env
}

func (s *Starter) start(r initwire.StartRequest) (*Process, error) {
	s.starting <- struct{}{}
	defer func() { <-s.starting }()
	stage, theirs, err := newStage()
	if err != nil {
		return nil, sandbox.Refuse(sandbox.Failed, "prepare a process: %v", err)
	}
	defer stage.close()
	p, err := s.fork(theirs)
	unix.Close(theirs)
	switch {
	case err == syscall.EAGAIN || err == syscall.ENOMEM:
		return nil, ErrStarved
	case err != nil:
		return nil, sandbox.Refuse(sandbox.Failed, "start a process: %v", err)
	}
	if err := stage.run(r, p); err != nil {
		p.Signal(syscall.SIGKILL)
		return nil, err
	}
	return p, nil
}

// fork starts a second stage as root, which is the only way to pass capabilities on in gVisor.
func (s *Starter) fork(socket int) (*Process, error) {
	s.mu.Lock() // so that Reap knows the process when it ends
	defer s.mu.Unlock()
	null := s.null.Fd()
	pid, err := syscall.ForkExec(initwire.Path, []string{initwire.Path, initwire.Command}, &syscall.ProcAttr{
		Env: []string{"GOMAXPROCS=1", "GOGC=off", initwire.GVisorEnv + "=" + os.Getenv(initwire.GVisorEnv),
			initwire.ReservedEnv + "=" + strconv.Itoa(os.Getuid())},
		Files: []uintptr{null, null, null, uintptr(socket)},
		Sys:   &syscall.SysProcAttr{Credential: &syscall.Credential{NoSetGroups: true}},
	})
	if err != nil {
		return nil, err
	}
	p := &Process{PID: pid, Ended: make(chan struct{}), starter: s}
	s.children[pid] = p
	return p, nil
}
