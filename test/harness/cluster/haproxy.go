package cluster

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// HAProxy starts haproxy with the lines of a listen section, and returns its port on 127.0.0.1.
func HAProxy(t *testing.T, settings ...string) int {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	text := "global\nmaxconn 400\nlisten ecs\nbind fd@3\ntimeout connect 5s\ntimeout client 1m\n" + strings.Join(settings, "\n") + "\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	proxy := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", file)
	proxy.ExtraFiles, proxy.Stderr = []*os.File{socket}, t.Output()
	if err := proxy.Start(); err != nil {
		t.Fatalf("%v; run: test/scripts/setup/tools.sh haproxy", err)
	}
	t.Cleanup(func() { _ = proxy.Wait() }) // it was killed
	return listener.Addr().(*net.TCPAddr).Port
}
