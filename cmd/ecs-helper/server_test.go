package main

import (
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"

	"ecs/internal/sandbox"
)

func TestAServerCanTellABrokenUploadFromACompleteOne(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for complete, want := range map[bool]error{true: nil, false: syscall.ECONNRESET} {
		near, far := net.Pipe()
		var call sync.WaitGroup
		call.Go(func() { connectPort(far, sandbox.NewConn(far), listener.Addr().(*net.TCPAddr).AddrPort().Port()) })
		call.Go(func() { io.Copy(io.Discard, near) })
		server, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		caller := sandbox.NewConn(near)
		io.WriteString(caller, "upload")
		if complete {
			caller.CloseWrite()
		}
		near.Close()
		if got, err := io.ReadAll(server); string(got) != "upload" || !errors.Is(err, want) {
			t.Errorf("complete %v: the server got %q, %v, want the error %v", complete, got, err, want)
		}
		server.Close()
		call.Wait()
	}
}
