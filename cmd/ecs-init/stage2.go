package main

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/sandbox"
)

// failure is the reason why the program can't be executed.
type failure struct {
	reason initwire.FailKind
	doing  string
	err    error
}

func (f *failure) Error() string {
	if f.err == nil {
		return f.doing
	}
	return f.doing + ": " + f.err.Error()
}

// maxText limits the text of a failure. It has to fit into the stage socket's buffer,
// because PID 1 reads it only after this process has ended. It may quote a long command.
const maxText = 8 << 10

func (f *failure) frame() initwire.Failed {
	var errno syscall.Errno
	errors.As(f.err, &errno)
	text := f.Error()
	if len(text) > maxText {
		text = strings.ToValidUTF8(text[:maxText], "") + "..."
	}
	return initwire.Failed{Reason: f.reason, Errno: int(errno), Text: text}
}

// stageConn is the second stage's end of the stage socket. The next write also sends the
// descriptors in pass: a terminal, or the pipes of a command.
type stageConn struct{ pass []int }

func (u *stageConn) Read(p []byte) (int, error) { return syscall.Read(initwire.StageFD, p) }

func (u *stageConn) Write(p []byte) (int, error) {
	var rights []byte
	if len(u.pass) > 0 {
		rights = unix.UnixRights(u.pass...)
		u.pass = nil
	}
	return len(p), unix.Sendmsg(initwire.StageFD, p, rights, nil, 0)
}

// runStage is the second stage. It waits for the start request, and then has prepare execute the
// program, or sends Failed. It changes only this thread; executing the program ends the
// others.
func runStage(openNull func() (int, error), prepare func(*initwire.StartRequest, preparation, *stageConn) error) {
	unix.CloseOnExec(initwire.StageFD)
	up := &stageConn{}
	known := prepareEarly(openNull)
	f, err := initwire.NewReader(up).Next()
	if err != nil {
		os.Exit(exitFault) // PID 1 has ended
	}
	request, err := initwire.ParseStartRequest(f.Payload)
	if err == nil {
		err = prepare(&request, known, up)
	}
	var why *failure
	if !errors.As(err, &why) {
		why = &failure{initwire.BadOther, "prepare the container", err}
	}
	_ = initwire.NewWriter(up).Send(why.frame())
	os.Exit(exitFault)
}

// runProgramStage is the second stage of the task's own program.
func runProgramStage() {
	runStage(func() (int, error) { return syscall.Open("/dev/null", syscall.O_RDONLY|syscall.O_CLOEXEC, 0) }, prepare)
}

// prepare returns only if the program can't be executed.
func prepare(o *initwire.StartRequest, known preparation, up *stageConn) error {
	if len(o.Argv) == 0 || o.Argv[0] == "" {
		return &failure{initwire.NoCommand, "no command was given", nil}
	}
	syscall.Umask(int(o.Umask))
	if known.err != nil {
		return known.err
	}
	if err := known.setOOMScore(o.OOMScoreAdj); err != nil {
		return err
	}
	idle := o.Helper != nil && o.Helper.Idle
	if idle && o.Resumed {
		return resume(o, known, up)
	}
	if idle && o.User == sandbox.E2BUser && slices.Contains(o.Env, sandbox.E2BMark) &&
		!o.Unpack && len(o.Files)+len(o.Directories) == 0 {
		o.User = "0" // the account may not exist yet, and only commands need it
	}
	who, err := known.joinUser(o)
	if err != nil {
		return err
	}
	make := maker{who.uid, who.gid}
	if o.Unpack {
		if err := make.unpack(); err != nil {
			return err
		}
	}
	if err := make.writeFiles(o.Files); err != nil {
		return err
	}
	if err := make.missingDirectories(o.Directories); err != nil {
		return err
	}
	// Not earlier: if the files are below it, it belongs to their user.
	entered, err := makeWorkdir(o.Workdir)
	if err != nil {
		return err
	}
	if !idle || len(o.Bundles) > 0 {
		if err := who.become(o.Caps, o.AllowSetuid); err != nil {
			return err
		}
	}
	if err := writeBundles(o.Bundles); err != nil {
		return err
	}
	if idle {
		return startIdle(up)
	}
	if !entered {
		if err := syscall.Chdir(o.Workdir); err != nil {
			return &failure{initwire.BadWorkdir, "working directory " + strconv.Quote(o.Workdir), err}
		}
	}
	if err := connectStreams(o, known.null, up); err != nil {
		return err
	}
	env := completeEnv(o.Env, who.home, o.TTY != nil)
	// Last, because this process needs more files and memory than a program may be allowed.
	if err := setLimits(o.Rlimits); err != nil {
		return err
	}
	return execute(o.Argv, env, known.ignored, up)
}

// startIdle reports the start of a task that has no program to execute, and exits. It returns only if that fails.
func startIdle(up *stageConn) error {
	err := sendStarted(up)
	if err == nil {
		os.Exit(exitDone)
	}
	return err
}

// becomeRoot changes to user 0 for steps that need the container's root.
func becomeRoot() error {
	if err := onThread(unix.SYS_SETRESGID, 0, 0, 0); err != nil {
		return &failure{initwire.BadOther, "become group 0", err}
	}
	if err := onThread(unix.SYS_SETRESUID, 0, 0, 0); err != nil {
		return &failure{initwire.BadOther, "become user 0", err}
	}
	return nil
}

// onThread makes a system call on this thread only.
func onThread(trap uintptr, args ...uintptr) error {
	var a [5]uintptr
	copy(a[:], args)
	if _, _, errno := syscall.RawSyscall6(trap, a[0], a[1], a[2], a[3], a[4], 0); errno != 0 {
		return errno
	}
	return nil
}

func setLimits(limits []initwire.Rlimit) error {
	for _, l := range limits {
		// Package syscall's function is needed here. Otherwise the Go runtime would
		// restore its original RLIMIT_NOFILE before the program is executed.
		if err := syscall.Setrlimit(l.Resource, &syscall.Rlimit{Cur: l.Soft, Max: l.Hard}); err != nil {
			return &failure{initwire.BadLimit, initwire.RlimitName(l.Resource), err}
		}
	}
	return nil
}

// connectStreams gives the program its own session and its standard streams: the existing
// pipes, or the terminal.
func connectStreams(o *initwire.StartRequest, null int, up *stageConn) error {
	if _, err := syscall.Setsid(); err != nil {
		return &failure{initwire.BadOther, "start a session", err}
	}
	if o.TTY != nil {
		return openTerminal(*o.TTY, up)
	}
	if o.Stdin != initwire.StdinNone {
		return nil
	}
	if err := syscall.Dup3(null, 0, 0); err != nil {
		return &failure{initwire.BadOther, "give the program /dev/null as its input", err}
	}
	return nil
}

// openTerminal makes a terminal and sends its master with Started. The terminal belongs
// to the program's user, because this process already runs as that user.
func openTerminal(size initwire.Size, up *stageConn) error {
	master, err := syscall.Open("/dev/ptmx", syscall.O_RDWR|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return &failure{initwire.BadOther, "open /dev/ptmx", err}
	}
	slave, err := openSlave(master)
	if err == nil {
		err = unix.IoctlSetWinsize(master, unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Cols})
	}
	if err == nil {
		err = unix.IoctlSetInt(slave, unix.TIOCSCTTY, 0)
	}
	for fd := 0; fd <= 2 && err == nil; fd++ {
		err = syscall.Dup3(slave, fd, 0)
	}
	if err != nil {
		return &failure{initwire.BadOther, "set up a terminal", err}
	}
	up.pass = []int{master}
	return nil
}

func openSlave(master int) (int, error) {
	if err := unix.IoctlSetPointerInt(master, unix.TIOCSPTLCK, 0); err != nil {
		return -1, err
	}
	number, err := unix.IoctlGetInt(master, unix.TIOCGPTN)
	if err != nil {
		return -1, err
	}
	return syscall.Open("/dev/pts/"+strconv.Itoa(number), syscall.O_RDWR|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0)
}

func sendStarted(up *stageConn) error {
	return initwire.NewWriter(up).Send(initwire.Started{Boottime: boottime(), Unix: clock(unix.CLOCK_REALTIME), PID: os.Getpid()})
}

// execute sends Started and executes the program. It returns only if that fails.
func execute(argv, env []string, ignored []uintptr, up *stageConn) error {
	path, err := lookPath(argv[0], env)
	if err != nil {
		return err
	}
	resetProcess(ignored)
	if err := sendStarted(up); err != nil {
		return err
	}
	err = syscall.Exec(path, argv, env)
	why := &failure{initwire.NotExecutable, "execute " + strconv.Quote(path), err}
	switch err {
	case syscall.ENOENT, syscall.ENOTDIR:
		why.reason = initwire.NoCommand
	case syscall.E2BIG, syscall.EINVAL:
		why.reason = initwire.BadArg
	case syscall.ENOMEM, syscall.EAGAIN, syscall.EMFILE, syscall.ENFILE, syscall.EIO:
		why.reason = initwire.BadOther
	}
	return why
}

// Constants that package unix does not have.
const (
	lastSignal = 64
	byDefault  = 0 // SIG_DFL
	ignore     = 1 // SIG_IGN
)

// resetProcess restores default signal handling and an empty signal mask, and closes all
// file descriptors except the standard streams. Executing a program resets handlers, but
// not ignored signals.
func resetProcess(ignored []uintptr) {
	var action [4]uint64 // SIG_DFL, no flags, empty mask
	for _, s := range ignored {
		_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGACTION, s, uintptr(unsafe.Pointer(&action)), 0, 8, 0, 0)
	}
	var empty uint64
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&empty)), 0, 8, 0, 0)
	_ = unix.CloseRange(3, ^uint(0), unix.CLOSE_RANGE_CLOEXEC) // Linux 5.11; all are close-on-exec anyway
}
