package container

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"time"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/fence"
	"ecs/internal/wait"
)

const (
	// tempSocketSuffix is appended to the name of a new socket. Once the socket's permissions are set, it is renamed to
	// drop the suffix.
	tempSocketSuffix = ".new"
	// helloTimeout is how long a process that has connected may take to send its first message, initwire.Hello.
	helloTimeout = 5 * time.Second
)

// initListener is the Unix socket on which the agent accepts a connection from ecs-init or ecs-helper in a container.
// The socket is open only while the agent expects a connection.
type initListener struct {
	dir  *os.File
	name string
	l    *net.UnixListener
}

// listenForInit opens the socket to which ecs-init connects. path is the container's directory, in which the socket is
// created. The socket is addressed through /proc/self/fd, because its full path could exceed the kernel's limit of 107
// bytes.
func listenForInit(path string) (*initListener, error) { return listenAt(path, initwire.Socket) }

func listenAt(path, name string) (*initListener, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("listen for the container: %w", err)
	}
	d := &initListener{dir: dir, name: name}
	unready := name + tempSocketSuffix
	err = errors.Join(d.unlink(unready), d.unlink(name))
	if err == nil {
		d.l, err = net.ListenUnix("unix", &net.UnixAddr{Name: d.path(unready), Net: "unix"})
	}
	if err == nil {
		d.l.SetUnlinkOnClose(false)
		err = errors.Join(os.Chmod(d.path(unready), 0o666), os.Rename(d.path(unready), d.path(name)))
	}
	if err != nil {
		d.close()
		return nil, fmt.Errorf("listen for the container: %w", err)
	}
	return d, nil
}

func (d *initListener) path(name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", d.dir.Fd(), name)
}

func (d *initListener) unlink(name string) error {
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// close closes the listener and removes the socket, so that no process in the container can connect. It is idempotent.
func (d *initListener) close() {
	if d.l != nil {
		_ = d.unlink(d.name)
		d.l.Close()
		d.l = nil
	}
	d.dir.Close()
}

// accept waits until the container's ecs-init has connected and identified itself. It returns the connection and the
// peer's PID on the host. Connections from all other processes are closed.
func (d *initListener) accept(ctx context.Context, procs *processes) (*initConn, int, error) {
	// The callback below uses this copy, because close sets d.l to nil.
	listener := d.l
	unwatch := context.AfterFunc(ctx, func() { listener.SetDeadline(time.Unix(1, 0)) })
	defer unwatch()
	for {
		conn, err := listener.AcceptUnix()
		if err != nil {
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			return nil, 0, err
		}
		l, pid, err := verifyPeer(conn, procs)
		if err == nil {
			return l, pid, nil
		}
		conn.Close()
	}
}

// acceptUnless is like accept, but lets the caller stop waiting for a container that will never connect. It calls
// accept repeatedly, each time with the next time limit from timeouts. After each failed call, it passes the error to
// giveUp. If giveUp returns an error, acceptUnless stops and returns that error.
func (d *initListener) acceptUnless(ctx context.Context, procs *processes, timeouts wait.Backoff, giveUp func(error) error) (*initConn, error) {
	for {
		soon, cancel := context.WithTimeout(ctx, timeouts.Next())
		l, _, err := d.accept(soon, procs)
		cancel()
		if err == nil {
			return l, nil
		}
		if err := giveUp(err); err != nil {
			return nil, err
		}
		if err := d.l.SetDeadline(time.Time{}); err != nil {
			return nil, err
		}
	}
}

// verifyPeer checks that the connected process is this container's ecs-init, and reads its first message.
func verifyPeer(conn *net.UnixConn, procs *processes) (*initConn, int, error) {
	pid, err := PeerPID(conn)
	if err != nil {
		return nil, 0, err
	}
	// Under gVisor the check for PID 1 is skipped, because one host process makes the connections for all processes in
	// the container. There, only the secret nonce in the first message proves that the peer is ecs-init.
	if !procs.contains(pid) || !procs.inGVisor() && !isPID1(pid) {
		return nil, 0, fmt.Errorf("process %d is not the init of container %s", pid, procs)
	}
	l := newInitConn(conn)
	if err := conn.SetReadDeadline(time.Now().Add(helloTimeout)); err != nil {
		return nil, 0, err
	}
	f, err := l.in.Next()
	if err != nil {
		return nil, 0, err
	}
	m, err := f.Message()
	if err != nil {
		return nil, 0, err
	}
	hello, ok := m.(initwire.Hello)
	if !ok || hello.Nonce != procs.nonce || hello.Version != initwire.Version {
		return nil, 0, fmt.Errorf("process %d did not send a valid Hello", pid)
	}
	l.hello = hello
	if procs.inGVisor() {
		l.behind = fence.Boottime() - hello.Clock
	}
	return l, pid, conn.SetReadDeadline(time.Time{})
}

// PeerPID returns the PID of the process at the other end of a connection.
func PeerPID(conn *net.UnixConn) (int, error) {
	peer, err := fence.PeerOf(conn)
	if err != nil {
		return 0, err
	}
	return int(peer.Pid), nil
}
