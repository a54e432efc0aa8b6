package fence

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"ecs/internal/wait"
)

const (
	maxConns     = 64
	maxKills     = 256 // maxKills is how many kill requests one client may have in progress.
	writeTimeout = 3 * time.Second
)

// listen creates the socket, which only root may use. It replaces an existing socket. That is safe, because this
// process has locked the state directory, so no other server is using the socket.
func listen(path string) (*net.UnixListener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("make the socket's directory: %w", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the previous socket: %w", err)
	}
	name, done, err := socketName(path)
	if err != nil {
		return nil, err
	}
	defer done()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen at %s: %w", path, err)
	}
	// Closing the listener must not remove the socket file, because another file may have replaced it by then. If the
	// socket file is left behind, ecs-fence removes it the next time it starts.
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// serve handles clients until ctx has ended and the listener is closed.
func (s *Server) serve(ctx context.Context, l *net.UnixListener) error {
	var g errgroup.Group
	g.SetLimit(maxConns)
	defer func() { _ = g.Wait() }()
	for {
		conn, err := l.AcceptUnix()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				conn.Close()
			}
			return os.Remove(s.cfg.Socket)
		case err != nil:
			s.log.Error("could not accept a client, retrying", "err", err)
			// Pause first. If this process is out of file descriptors, Accept keeps failing until a client disconnects.
			_ = wait.Sleep(ctx, retryPause)
			continue
		}
		started := g.TryGo(func() error {
			s.serveClient(ctx, conn)
			return nil
		})
		if !started {
			s.log.Error("too many clients", "most", maxConns)
			conn.Close()
		}
	}
}

// responder sends responses to one client.
type responder struct {
	conn net.Conn
	mu   struct {
		sync.Mutex
		out *json.Encoder
	}
}

// send writes one response. It closes the connection if the write fails or if the client does not read the response
// within writeTimeout.
func (r *responder) send(resp response) {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if err == nil {
		err = r.mu.out.Encode(resp)
	}
	if err != nil {
		r.conn.Close()
	}
}

func (s *Server) serveClient(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	var kills errgroup.Group
	kills.SetLimit(maxKills)
	defer func() { _ = kills.Wait() }()
	defer cancel()
	replies := &responder{conn: conn}
	replies.mu.out = json.NewEncoder(conn)
	peer, err := PeerOf(conn)
	if err == nil && peer.Uid != 0 {
		err = fmt.Errorf("only root may use the fence, not user %d", peer.Uid)
	}
	if err != nil {
		s.log.Warn("refused a client", "err", err)
		replies.send(response{Error: err.Error()})
		return
	}
	in := bufio.NewScanner(conn)
	in.Buffer(nil, maxLine)
	for in.Scan() {
		var r request
		if err := json.Unmarshal(in.Bytes(), &r); err != nil {
			s.log.Warn("a client sent an invalid request", "pid", peer.Pid, "err", err)
			replies.send(response{Error: "invalid request: " + err.Error()})
			return
		}
		if r.Op != opKill {
			replies.send(s.handle(r, int(peer.Pid)))
			continue
		}
		started := kills.TryGo(func() error {
			err := s.kill(ctx, r.ID)
			replies.send(s.reply(r, err))
			return nil
		})
		if !started {
			replies.send(s.reply(r, errors.New("too many kills at once")))
		}
	}
	if err := in.Err(); err != nil && ctx.Err() == nil {
		s.log.Warn("the connection to a client broke", "pid", peer.Pid, "err", err)
	}
}

// handle carries out any request other than a kill, and returns the response. A kill blocks until the processes have
// exited, so serveClient runs each kill in its own goroutine.
func (s *Server) handle(r request, clientPID int) response {
	switch r.Op {
	case opAdd:
		return s.reply(r, s.add(r.Entry, clientPID))
	case opRemove:
		return s.reply(r, s.remove(r.ID))
	case opRenew:
		lost := s.renew(r.Renewals)
		resp := s.reply(r, nil)
		resp.Lost = lost
		return resp
	case opList:
		resp := s.reply(r, nil)
		resp.Entries = s.list()
		return resp
	}
	return s.reply(r, fmt.Errorf("unknown operation %.40q", r.Op))
}

func (s *Server) reply(r request, err error) response {
	resp := response{Seq: r.Seq, Trouble: s.trouble(), Ended: errors.Is(err, ErrEnded)}
	if err != nil {
		resp.Error = err.Error()
	}
	return resp
}

// PeerOf returns the credentials of the process at the other end of a connection, as the kernel reports them.
func PeerOf(conn *net.UnixConn) (*unix.Ucred, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	var peer *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) {
		peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if controlErr != nil {
		return nil, controlErr
	}
	return peer, err
}
