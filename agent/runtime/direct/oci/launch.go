package oci

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/overlaymount"
	"ecs/internal/cgroup"
)

const (
	logFile = "log"
	// defaultTimerSlack is the kernel's default timer slack (how late a timer may fire), in nanoseconds. Containers
	// must not inherit the agent's timer slack, which is much larger.
	defaultTimerSlack = 50_000
	// cancelGrace is how long the OCI runtime may keep running after the start of a container was cancelled.
	cancelGrace = 3 * time.Second
)

// starting counts the calls of Start that are under way.
var starting atomic.Int32

// Start starts the container's first process by executing the OCI runtime once. After an error, processes may remain
// until Remove is called. If the setup or the OCI runtime fails, the error is a container.Refused, unless ctx has
// ended.
func (c *Container) Start(ctx context.Context, program string) error {
	alone := starting.Add(1) == 1
	defer starting.Add(-1)
	var err error
	var launching sync.WaitGroup
	launching.Go(func() { err = overlaymount.Isolated(func() error { return c.launch(ctx, program) }) })
	// With cgroup v1, moving a process into a cgroup blocks for 10 to 20 ms, unless another move has just happened. The
	// OCI runtime is about to make such a move. ExpectMove makes a dummy move now, so that the delay passes while the
	// container is being prepared. No dummy move is needed if another container is starting, because that start also
	// moves a process.
	//
	// ExpectMove runs in this goroutine, because a new goroutine might not run until after the OCI runtime's real move.
	if alone {
		cgroup.ExpectMove()
	}
	launching.Wait()
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return container.Refused{Err: err}
	}
	// The id in the pid file can't have been reused. The process is a child of the agent, and a child keeps its id
	// until its parent has waited for it.
	init, err := openProcess(c.path(pidFile))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.init = init
	return err
}

// launch prepares the container and executes the OCI runtime. It must be called in overlaymount.Isolated, which gives
// the thread its own mount namespace.
func (c *Container) launch(ctx context.Context, program string) error {
	unix.Umask(0o022) // A thread with its own mount namespace also has its own umask.
	isCrun := filepath.Base(program) == "crun"
	if err := c.prepare(isCrun); err != nil {
		return err
	}
	if isCrun {
		prepareForCrun()
		makeReadOnly(program)
	}
	if err := c.run(ctx, program); err != nil {
		return err
	}
	c.reference.cacheFilter(c)
	return nil
}

// prepare writes the configuration and makes the mounts that the OCI runtime needs. It must be called in
// overlaymount.Isolated, which gives the thread its own mount namespace.
func (c *Container) prepare(forCrun bool) error {
	config := c.reference.config
	if compiled := c.reference.compiled.Load(); forCrun && compiled != nil {
		config = compiled
	}
	text, err := config.withLimits(c.limits).withAdditions(c.additions).copyFor(c, c.settings)
	if err == nil {
		err = os.WriteFile(c.path(configFile), text, 0o600)
	}
	if err != nil {
		return err
	}
	root, err := mount(c.image.Layers, c.dir)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.root = root
	c.mu.Unlock()
	// The agent runs the OCI runtime only once for each container, so the runtime's state files are not needed later.
	// They go into a tmpfs, which disappears with this mount namespace.
	if err = os.MkdirAll(c.state(), 0o700); err == nil {
		err = unix.Mount("tmpfs", c.state(), "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=700")
	}
	if err != nil {
		return fmt.Errorf("mount a file system at %s: %w", c.state(), err)
	}
	c.additions.makeParents(c.path(rootDir))
	if c.image.Resumed {
		// Do not create the volumes' directories for a resumed sandbox. They are already among its saved files. If the
		// sandbox has deleted or replaced one, that change must be kept.
		return moveAccountFilesAside(c.path(rootDir))
	}
	return c.image.makeVolumes(c.path(rootDir))
}

// makeReadOnly makes crun's executable read-only in the thread's mount namespace, which makes crun faster.
//
// crun must not run from a file that a container could overwrite (CVE-2019-5736). If its file is writable, crun makes a
// read-only mount or a copy, and executes itself again (src/libcrun/cloned_binary.c). That step takes a sixth of crun's
// run time. Errors are ignored, because crun then protects itself.
func makeReadOnly(program string) {
	if unix.Mount(program, program, "", unix.MS_BIND, "") == nil {
		_ = unix.Mount("", program, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
}

// run executes the OCI runtime. It first resets the timer slack and the scheduling policy of the calling thread,
// because the container inherits them.
func (c *Container) run(ctx context.Context, program string) error {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, defaultTimerSlack, 0, 0, 0)
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_NORMAL}, 0)
	// When ctx ends, wait for cancelGrace before killing the OCI runtime, so that it can exit by itself. A killed
	// runtime leaves child processes that nobody knows about or waits for.
	runCtx, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cancelGrace, kill) })()
	log := filepath.Join(c.state(), logFile)
	// The OCI runtime's output goes to /dev/null, and its errors go to a log file. A pipe would not work: the
	// container's first process would inherit it and keep it open, so cmd.Run would not return.
	cmd := exec.CommandContext(runCtx, program, "--root", c.state(), "--log", log, "--log-format", "json",
		"run", "--detach", "--pid-file", c.path(pidFile), "--bundle", c.dir, c.ID())
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	// Pdeathsig kills the OCI runtime if the agent dies. Otherwise the runtime could still create a container after the
	// restarted agent has listed the existing ones, and the agent would miss it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", filepath.Base(program), err, lastMessage(log))
	}
	return nil
}

// lastMessage returns the last message in the log of an OCI runtime.
func lastMessage(file string) string {
	text, _ := os.ReadFile(file) // The OCI runtime may have ended before it created the log.
	last := struct{ Msg string }{"no message"}
	for line := range strings.Lines(string(text)) {
		_ = json.Unmarshal([]byte(line), &last)
	}
	return last.Msg
}
