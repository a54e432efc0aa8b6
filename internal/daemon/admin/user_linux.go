package admin

import (
	"fmt"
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
