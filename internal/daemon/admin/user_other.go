//go:build !linux

package admin

import "net"

// Owner fails, because the daemons run only on Linux.
func (c *Client) Owner() (uid int, err error) { return 0, ErrNotRunning }

func allowed(*net.UnixConn) bool { return false }

// ReadFile fails, because the daemons run only on Linux.
func ReadFile(string) ([]byte, error) { return nil, ErrNotRunning }
