package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
)

// The link to the outside server has addresses that are reserved for benchmarks (RFC 2544). They are not
// private, so the agents' firewall lets tasks reach them.
const (
	outsideLink    = "vethsoak"
	outsideGateway = "198.18.77.1"
	outsideAddr    = "198.18.77.2"
	// fetchHi prints "hi" if the task reaches the outside server.
	fetchHi = "wget -q -O - http://" + outsideAddr + "/hi"
)

// withOutside calls do while a web server runs in a network namespace of its own. The kernel removes the
// namespace and its link with the server, which also ends if this process is killed.
func withOutside(ctx context.Context, dir string, do func() error) error {
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "hi"), []byte("hi\n"), 0o600)); err != nil {
		return err
	}
	runtime.LockOSThread() // the server gets Pdeathsig when this thread ends
	defer runtime.UnlockOSThread()
	server := exec.Command("/bin/busybox", "httpd", "-f", "-h", dir)
	server.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL, Setsid: true}
	if err := server.Start(); err != nil {
		return fmt.Errorf("start the outside server: %w", err)
	}
	defer func() { _, _ = server.Process.Kill(), server.Wait() }() // it never ends otherwise
	script := fmt.Sprintf(`ip link add %[1]s type veth peer name eth0 netns %[2]d && ip addr add %[3]s/30 dev %[1]s && ip link set %[1]s up &&
		nsenter -t %[2]d -n sh -c 'ip addr add %[4]s/30 dev eth0 && ip link set eth0 up'`, outsideLink, server.Process.Pid, outsideGateway, outsideAddr)
	if out, err := exec.CommandContext(ctx, "sh", "-c", script).CombinedOutput(); err != nil {
		return fmt.Errorf("connect the outside server, which only one run at a time can do: %w: %s", err, out)
	}
	return do()
}
