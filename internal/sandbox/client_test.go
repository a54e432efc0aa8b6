package sandbox

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"unicode"
)

// recorded is a stream on which the helper has sent these bytes.
type recorded struct{ io.Reader }

func (recorded) Write(p []byte) (int, error) { return len(p), nil }
func (recorded) Close() error                { return nil }

func replaying(answer []byte) Client {
	return Client{Open: func(context.Context) (io.ReadWriteCloser, error) { return recorded{bytes.NewReader(answer)}, nil }}
}

func record(send func(*Conn)) []byte {
	var b bytes.Buffer
	send(NewConn(&b))
	return b.Bytes()
}

func TestAFileThatBreaksOffIsNotComplete(t *testing.T) {
	whole := record(func(c *Conn) {
		_ = c.SendReply(Reply{Entry: &Entry{}})
		_, _ = c.Write([]byte("content"))
		_ = c.CloseWrite()
	})
	for n := range len(whole) + 1 {
		var got []byte
		file, _, err := replaying(whole[:n]).ReadFile(t.Context(), Place{})
		if err == nil {
			got, err = io.ReadAll(file)
		}
		if (err == nil) != (n == len(whole)) {
			t.Errorf("with %d of %d bytes: got %q, %v", n, len(whole), got, err)
		}
	}
}

func TestAnUploadThatFailsHasNoEnd(t *testing.T) {
	ours, theirs := net.Pipe()
	var helper sync.WaitGroup
	defer helper.Wait()
	helper.Go(func() {
		conn := NewConn(theirs)
		_, err := conn.Request()
		if err := errors.Join(err, conn.SendReply(Reply{})); err != nil {
			t.Error(err)
		}
		if got, err := io.ReadAll(conn); err == nil {
			t.Errorf("the helper takes %q for the whole file", got)
		}
	})
	broken := errors.New("the caller has gone")
	c := Client{Open: func(context.Context) (io.ReadWriteCloser, error) { return ours, nil }}
	if _, err := c.WriteFile(t.Context(), Place{}, 0, io.MultiReader(strings.NewReader("half"), iotest.ErrReader(broken))); err != broken {
		t.Errorf("got %v, want the reader's error", err)
	}
}

// FuzzAnswers gives the client what a hostile helper might send.
func FuzzAnswers(f *testing.F) {
	f.Add(record(func(c *Conn) {
		_ = c.SendReply(Reply{Status: &Status{}})
		_ = c.SendOutput(1, 5, []byte("text"))
		_ = c.SendReply(Reply{Status: &Status{Exit: &Exit{}}})
	}))
	f.Add(record(func(c *Conn) { _ = c.sendJSON(Reply{Error: Refuse(Failed, "\x1b[2J%s", strings.Repeat("é", 2000))}) }))
	f.Add(record(func(c *Conn) { _ = c.SendRequest(Request{Op: OpStart, Command: &Command{Argv: []string{"a"}}}) }))
	f.Add([]byte{frameJSON, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, answer []byte) {
		c := replaying(answer)
		out, err := c.Follow(t.Context(), "n", "", Offsets{})
		for err == nil {
			var p Piece
			if p, err = out.Next(); p.Stream < 0 || p.Stream > 1 || p.Offset < 0 {
				t.Errorf("got the piece %+v", p)
			}
		}
		if e, ok := errors.AsType[*Error](err); ok && (len(e.Message) > maxMessage || strings.ContainsFunc(e.Message, unicode.IsControl)) {
			t.Errorf("got the message %q", e.Message)
		}
		if file, _, err := c.ReadFile(t.Context(), Place{}); err == nil {
			_, _ = io.ReadAll(file)
		}
		_, _ = c.List(t.Context())
		_, _ = NewConn(recorded{bytes.NewReader(answer)}).Request()
	})
}
