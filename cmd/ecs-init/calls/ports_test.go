package calls

import (
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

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

// The control node waits for the end of the call once both directions have ended.
func TestTheCallEndsAfterAnUploadThatTheServerDidNotTake(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, far := net.Pipe()
	var call sync.WaitGroup
	defer call.Wait()
	defer near.Close()
	call.Go(func() {
		defer far.Close()
		connectPort(far, sandbox.NewConn(far), listener.Addr().(*net.TCPAddr).AddrPort().Port())
	})
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	server.Close()
	near.SetDeadline(time.Now().Add(30 * time.Second))
	caller := sandbox.NewConn(near)
	caller.Request() // reads the helper's reply, which is also a frame of JSON
	if _, err := io.ReadAll(caller); err != nil {
		t.Fatal(err)
	}
	caller.Write(make([]byte, 1<<20))
	caller.CloseWrite()
	if _, err := io.ReadAll(near); err != nil {
		t.Errorf("the call has not ended: %v", err)
	}
}
