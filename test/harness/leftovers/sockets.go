package leftovers

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// strandedSockets finds an agent's sockets in network namespaces without a process. Each keeps its namespace
// alive, with all rules in it.
func strandedSockets(agent int) (found []string) {
	inhabited := map[string]bool{}
	for _, path := range glob("/proc/[0-9]*/task/*/ns/net") {
		namespace, _ := os.Readlink(path) // the process may have ended
		inhabited[namespace] = true
	}
	eachSocket(agent, func(name string, fd int) {
		file, err := unix.IoctlRetInt(fd, unix.SIOCGSKNS)
		if err != nil {
			return
		}
		defer unix.Close(file)
		if namespace, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", file)); !inhabited[namespace] {
			found = append(found, fmt.Sprintf("%s of agent %d in namespace %s", name, agent, namespace))
		}
	})
	return found
}

// Connections describes an agent's sockets that are connected to an IPv4 subnet.
func Connections(agent int, to netip.Prefix) (found []string) {
	eachSocket(agent, func(name string, fd int) {
		address, _ := unix.Getpeername(fd) // it need not be connected
		if peer, ok := address.(*unix.SockaddrInet4); ok && to.Contains(netip.AddrFrom4(peer.Addr)) {
			found = append(found, fmt.Sprintf("%s of agent %d to %s:%d", name, agent, netip.AddrFrom4(peer.Addr), peer.Port))
		}
	})
	return found
}

// eachSocket calls look with a copy of each socket of a process. It needs root.
func eachSocket(pid int, look func(name string, fd int)) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return // it has ended
	}
	defer unix.Close(process)
	for _, path := range glob(fmt.Sprintf("/proc/%d/fd/*", pid)) {
		name, _ := os.Readlink(path) // it may have been closed
		if !strings.HasPrefix(name, "socket:") {
			continue
		}
		number, _ := strconv.Atoi(filepath.Base(path))
		if fd, err := unix.PidfdGetfd(process, number, 0); err == nil {
			look(name, fd)
			unix.Close(fd)
		}
	}
}
