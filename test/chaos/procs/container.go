package procs

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
)

const sigkilled = 137

// container is the process of one attempt. The process may have been started before the agent's last restart.
type container struct {
	dir     string
	program []string
	request *runtime.StartRequest
	from    int64 // from is how many bytes of output the agent had read before it restarted.
	mu      sync.Mutex
	pid     int
	began   string // began is the process's start time from /proc/PID/stat. It is used to detect a reused pid.
	dead    bool   // dead is set by Kill, and makes a later Start fail.
	end     time.Duration
}

// Start implements runtime.Container.
func (c *container) Start(context.Context) error {
	if c.request.CheckStart != nil {
		if err := c.request.CheckStart(); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return errors.New("killed before its start")
	}
	if command := c.request.Spec.Command; len(command) == 0 || command[0] != "beat" && !slices.Contains(Retried, command[0]) {
		return &runtime.Failure{Outcome: "start_failed", Reason: "no such command"}
	}
	c.end = max(c.end, c.request.Deadline())
	if err := writeLease(c.dir, c.end); err != nil {
		return err
	}
	args := append(append([]string{}, c.program[1:]...), c.dir)
	cmd := exec.Command(c.program[0], args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // The process must outlive the agent.
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the program: %w", err)
	}
	c.pid, c.began = cmd.Process.Pid, startOf(cmd.Process.Pid)
	go cmd.Wait() // This only reaps the process. The process itself writes its exit status to c.dir/exit.
	return nil
}

// find looks for a process that was started before the agent's last restart. It searches all command lines for c.dir,
// which works even if the agent was killed right after starting the process. find also succeeds if the process has
// ended and left its file "exit".
func (c *container) find() error {
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		return err
	}
	for _, name := range lines {
		line, err := os.ReadFile(name)
		if err != nil || !bytes.HasSuffix(line, append([]byte("\x00"+c.dir), 0)) {
			continue // This process is unrelated, or has ended since /proc was listed.
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(name)))
		if began := startOf(pid); err == nil && began != "" {
			c.pid, c.began = pid, began
			return nil
		}
	}
	if _, err := os.Stat(filepath.Join(c.dir, "exit")); err != nil {
		return fmt.Errorf("it has no process: %w", err)
	}
	return nil
}

// startOf returns the start time of a process in kernel ticks, or "" if it has ended.
func startOf(pid int) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 20 || fields[0] == "Z" {
		return ""
	}
	return fields[19]
}

// ended waits until the process has ended.
func (c *container) ended(ctx context.Context) error {
	c.mu.Lock()
	pid, began := c.pid, c.began
	c.mu.Unlock()
	if pid == 0 || began == "" {
		return nil
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("watch process %d: %w", pid, err)
	}
	defer unix.Close(fd)
	if startOf(pid) != began {
		return nil // the pid belongs to another process now
	}
	const lookUp = 200 // milliseconds between checks of ctx
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, lookUp)
		switch {
		case n > 0:
			return nil
		case err != nil && !errors.Is(err, unix.EINTR):
			return fmt.Errorf("watch process %d: %w", pid, err)
		case ctx.Err() != nil:
			return ctx.Err()
		}
	}
}

// outputEvery is how often the output of a running program is passed on.
const outputEvery = 100 * time.Millisecond

// copyOutput passes on the output that the program has written since the last call.
func (c *container) copyOutput() error {
	f, err := os.Open(filepath.Join(c.dir, "out"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(c.from, io.SeekStart); err != nil {
		return err
	}
	n, err := io.Copy(c.request.Output.Stdout, f)
	c.from += n
	return err
}

// Wait implements runtime.Container.
func (c *container) Wait(ctx context.Context) (runtime.Exit, error) {
	for running := true; running; {
		soon, cancel := context.WithTimeout(ctx, outputEvery)
		err := c.ended(soon)
		cancel()
		running = errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil
		if err != nil && !running {
			return runtime.Exit{}, err
		}
		if err := c.copyOutput(); err != nil {
			return runtime.Exit{}, fmt.Errorf("read its output: %w", err)
		}
	}
	var said Exit
	text, err := os.ReadFile(filepath.Join(c.dir, "exit"))
	if errors.Is(err, os.ErrNotExist) {
		return runtime.Exit{Code: sigkilled, Signal: "SIGKILL"}, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &said)
	}
	if err != nil {
		return runtime.Exit{}, fmt.Errorf("read how it ended: %w", err)
	}
	return runtime.Exit{Code: said.Code, LeaseExpired: said.Lapsed, RunLimit: said.RunLimit,
		StartedAt: said.Began, Run: said.Run}, nil
}

// Kill implements runtime.Container.
func (c *container) Kill(ctx context.Context) error {
	c.mu.Lock()
	c.dead = true
	pid, began := c.pid, c.began
	if pid == 0 && c.find() == nil {
		pid, began = c.pid, c.began
	}
	c.mu.Unlock()
	if pid != 0 && began != "" && startOf(pid) == began {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("kill process %d: %w", pid, err)
		}
	}
	return c.ended(ctx)
}

// Renew implements runtime.Container.
func (c *container) Renew(end time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if end <= c.end || c.dead {
		return
	}
	c.end = end
	if c.pid != 0 {
		_ = writeLease(c.dir, end) // If the write fails, the program stops when its previous lease ends.
	}
}

// Remove implements runtime.Container.
func (c *container) Remove(ctx context.Context) error {
	if err := c.Kill(ctx); err != nil {
		return err
	}
	return os.RemoveAll(c.dir)
}

// Input implements runtime.Container.
func (c *container) Input(context.Context, []byte, bool) error { return runtime.ErrNoInput }

// Resize implements runtime.Container.
func (c *container) Resize(context.Context, uint16, uint16) error { return nil }

// Written implements runtime.Container; the programs write next to nothing.
func (c *container) Written(context.Context) (runtime.Written, error) { return runtime.Written{}, nil }

// Stats implements runtime.Container; the programs have no cgroup.
func (c *container) Stats(context.Context) runtime.Stats { return runtime.Stats{} }

// Stop implements runtime.Container. It kills the program at once, because the program does not handle signals.
func (c *container) Stop(ctx context.Context) error { return c.Kill(ctx) }

// Signal implements runtime.Container.
func (c *container) Signal(context.Context, syscall.Signal) error {
	return errors.New("this engine does not support signals")
}

// File is the only path that can be copied out of a container. The file holds a copy of the program's output.
const File = "/result"

// CopyOut implements runtime.Container.
func (c *container) CopyOut(_ context.Context, path string) (io.ReadCloser, error) {
	content, err := os.ReadFile(filepath.Join(c.dir, "out"))
	if path != File || errors.Is(err, os.ErrNotExist) {
		return nil, runtime.ErrNoPath
	}
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := w.WriteHeader(&tar.Header{Name: filepath.Base(File), Mode: 0o644, Size: int64(len(content))}); err != nil {
		return nil, err
	}
	_, err = w.Write(content)
	return io.NopCloser(&archive), errors.Join(err, w.Close())
}
