package admin

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Owner returns the user who owns the daemon's socket.
func (c *Client) Owner() (uid int, err error) {
	info, err := os.Stat(filepath.Join(c.dataDir, Socket))
	if err != nil {
		return 0, fmt.Errorf("get the daemon's user: %w", err)
	}
	return int(info.Sys().(*syscall.Stat_t).Uid), nil
}

// ReadFile reads a small file in a daemon's data directory. The daemon's user can replace that file, so it refuses a link,
// which could make root read a secret, and a pipe, which could make root wait.
func ReadFile(path string) ([]byte, error) {
	const most = 64 << 10
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() || info.Size() > most {
		return nil, cmp.Or(err, fmt.Errorf("%s is not a small regular file", path))
	}
	return io.ReadAll(io.LimitReader(f, most))
}

// allowed reports whether the client runs as root or as the daemon's own user.
func allowed(conn *net.UnixConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	ok := false
	err = raw.Control(func(fd uintptr) {
		cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		ok = err == nil && (cred.Uid == 0 || int(cred.Uid) == os.Geteuid())
	})
	return err == nil && ok
}
