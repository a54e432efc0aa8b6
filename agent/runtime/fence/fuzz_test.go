package fence

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// unixPair returns the two ends of a unix socket.
func unixPair(t *testing.T) (a, b *net.UnixConn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	end := func(fd int) *net.UnixConn {
		f := os.NewFile(uintptr(fd), "")
		defer f.Close()
		c, err := net.FileConn(f)
		if err != nil {
			t.Fatal(err)
		}
		return c.(*net.UnixConn)
	}
	return end(fds[0]), end(fds[1])
}

// harmless reports whether the requests in text are safe to send, because none of them could kill a real process.
func harmless(text []byte) bool {
	for line := range bytes.Lines(text) {
		var r request
		if json.Unmarshal(line, &r) == nil && (r.Op == opAdd || r.Op == opKill) && r.Cgroup != "" && r.Entry.check() == nil {
			if _, err := os.Stat(r.Cgroup); err == nil {
				return false
			}
		}
	}
	return true
}

// FuzzRequests sends arbitrary requests to a Server. The server must respond to every line or close the connection, and
// must still work for the next client.
func FuzzRequests(f *testing.F) {
	if os.Geteuid() != 0 {
		f.Skip("a fence needs root")
	}
	f.Add([]byte(`{"seq":1,"op":"add","id":"a","cgroup":"/sys/fs/cgroup/none/here","deadline":9000000000000000}` + "\n"))
	f.Add([]byte(`{"seq":2,"op":"renew","renewals":[{"id":"a","deadline":1}]}` + "\n" + `{"seq":3,"op":"list"}` + "\n"))
	f.Add([]byte(`{"seq":4,"op":"kill","id":"a"}` + "\n" + `{"seq":5,"op":"remove","id":"../x"}` + "\n"))
	f.Add([]byte("{}\n[]\nnull\n{\"op\":1}\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if !harmless(text) {
			return
		}
		s := NewServer(config(t.TempDir()))
		var err error
		if s.store, err = openStore(s.cfg.StateDir); err != nil {
			t.Fatal(err)
		}
		defer s.store.close()
		if s.alarm, err = newAlarm(); err != nil {
			t.Fatal(err)
		}
		defer s.alarm.close()
		for client, said := range [][]byte{text, []byte(`{"seq":7,"op":"list"}` + "\n")} {
			near, far := unixPair(t)
			served := make(chan struct{})
			go func() { defer close(served); s.serveClient(context.Background(), far) }()
			go func() {
				_, _ = near.Write(said) // The server may close the connection before it has read everything.
				_ = near.CloseWrite()
			}()
			// The error is ignored, because the connection is reset if the server has not read all of the requests.
			answers, _ := io.ReadAll(near)
			<-served
			near.Close()
			var last response
			for line := range bytes.Lines(answers) {
				last = response{}
				if err := json.Unmarshal(line, &last); err != nil {
					t.Fatalf("it answered %q", line)
				}
			}
			if client == 1 && (last.Seq != 7 || last.Error != "" || len(last.Entries) != 0) {
				t.Errorf("afterwards it answers %+v", last)
			}
		}
	})
}

// FuzzAnswers sends arbitrary responses to a Client and then closes the connection. The client must report an error.
// The client starts with one entry (a cgroup with a deadline), and may forget that entry only if a response says
// "ended".
func FuzzAnswers(f *testing.F) {
	f.Add([]byte(`{"seq":1}` + "\n"))
	f.Add([]byte(`{"seq":1,"error":"x","ended":true}` + "\n" + `{"seq":2,"lost":["held"],"trouble":"no disk"}` + "\n"))
	f.Add([]byte(`{"seq":3,"entries":[{"id":"a","cgroup":"/sys/fs/cgroup/a/b","deadline":5}]}` + "\n"))
	f.Add([]byte(`{"seq":0,"error":"only root"}` + "\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		c := New("none", slog.New(slog.DiscardHandler))
		entry := Entry{ID: "held", Cgroup: "/sys/fs/cgroup/none/here", Deadline: time.Hour}
		c.mu.entries["held"] = &clientEntry{Entry: entry, accepted: true}
		waiting := make(chan response, 1)
		c.mu.Lock()
		c.queueLocked(request{Op: opList}, waiting)
		c.resendLocked(c.mu.entries["held"])
		c.mu.Unlock()
		near, far := net.Pipe()
		go func() {
			_, _ = far.Write(text) // The client may close the connection before it has read everything.
			far.Close()
		}()
		if err := c.receive(near, make(chan struct{}, 1)); err == nil {
			t.Error("a connection ended without a reason")
		}
		near.Close()
		if c.mu.entries["held"] == nil && !bytes.Contains(bytes.ToLower(text), []byte(`ended`)) &&
			!bytes.Contains(text, []byte(`\u`)) {
			t.Errorf("%q made it drop its entry", text)
		}
		c.failCalls()
		if len(c.mu.calls) != 0 || len(waiting) != 1 {
			t.Errorf("%d calls are left, and one that waits got %d answers", len(c.mu.calls), len(waiting))
		}
	})
}
