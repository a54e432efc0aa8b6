package daemon

import (
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/go-sockaddr"
)

// Advertise returns the host:port under which others reach a listener at listen. The host
// is the given one, else the one in listen, else the machine's private address.
func Advertise(listen, host string) (string, error) {
	bound, port, err := net.SplitHostPort(listen)
	if err != nil {
		return "", err
	}
	if ip := net.ParseIP(bound); host == "" && bound != "" && (ip == nil || !ip.IsUnspecified()) {
		host = bound
	}
	if host == "" {
		if host, err = sockaddr.GetPrivateIP(); err != nil {
			return "", fmt.Errorf("find this machine's address: %w", err)
		}
	}
	if host == "" {
		return "", errors.New("this machine has no private address; set one with --advertise")
	}
	return net.JoinHostPort(host, port), nil
}

// Loopback reports whether only this machine can reach a listener at listen.
func Loopback(listen string) bool {
	host, _, err := net.SplitHostPort(listen)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// CheckAddr returns an error if a setting is not a host:port.
func CheckAddr(setting, addr string) error {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return fmt.Errorf("--%s: want host:port: %w", setting, err)
	}
	return nil
}
