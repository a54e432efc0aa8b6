package apitest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"ecs/internal/task"
	"ecs/proto/api"
)

// Interactive is a task with a terminal and an open input.
const Interactive = `{"image":"busybox:1","open_stdin":true,"tty":true}`

// Attachment is a client that is attached to a task.
type Attachment struct {
	*World
	Conn     *websocket.Conn
	Messages []api.AttachMessage
	Text     map[byte]string // by channel
}

// Attach attaches Alice to a task.
func (w *World) Attach(id task.ID, query string) *Attachment {
	w.T.Helper()
	return w.AttachWith(id, query, http.Header{})
}

// AttachWith is like Attach, with additional headers.
func (w *World) AttachWith(id task.ID, query string, header http.Header) *Attachment {
	w.T.Helper()
	header.Set("Authorization", Basic(Alice, "a-secret"))
	conn, resp, err := websocket.Dial(w.T.Context(), w.URL+"/v2/tasks/"+string(id)+"/attach"+query,
		&websocket.DialOptions{HTTPHeader: header, Subprotocols: []string{api.AttachProtocol}})
	if err != nil {
		w.T.Fatal(err)
	}
	if resp.Header.Get(api.HeaderCID) == "" || conn.Subprotocol() != api.AttachProtocol {
		w.T.Errorf("got headers %v, want a correlation id and the subprotocol", resp.Header)
	}
	w.T.Cleanup(func() { _ = conn.CloseNow() })
	return &Attachment{World: w, Conn: conn, Text: make(map[byte]string)}
}

// ReadUntil reads messages until done returns true.
func (c *Attachment) ReadUntil(what string, done func() bool) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 20*time.Second)
	defer cancel()
	for !done() {
		if err := c.one(ctx); err != nil {
			c.T.Fatalf("waited for %s: %v; got %+v %q", what, err, c.Messages, c.Text)
		}
	}
}

func (c *Attachment) one(ctx context.Context) error {
	kind, b, err := c.Conn.Read(ctx)
	if err != nil {
		return err
	}
	if kind != websocket.MessageBinary || len(b) == 0 {
		return fmt.Errorf("got a message %v %q", kind, b)
	}
	if b[0] != api.ChannelControl {
		c.Text[b[0]] += string(b[1:])
		return nil
	}
	d, err := Described()
	if err == nil {
		err = d.Fits("/components/schemas/AttachMessage", b[1:])
	}
	if err != nil {
		c.T.Errorf("%s: %v", b[1:], err)
	}
	var m api.AttachMessage
	if err := json.Unmarshal(b[1:], &m); err != nil {
		return err
	}
	c.Messages = append(c.Messages, m)
	return nil
}

// Last returns the newest message for which is returns true.
func (c *Attachment) Last(is func(*api.AttachMessage) bool) *api.AttachMessage {
	for i := len(c.Messages) - 1; i >= 0; i-- {
		if is(&c.Messages[i]) {
			return &c.Messages[i]
		}
	}
	return nil
}

// Exited returns the finished task, or nil if that message has not been read.
func (c *Attachment) Exited() *api.Task {
	if m := c.Last(func(m *api.AttachMessage) bool { return m.Exit != nil }); m != nil {
		return m.Exit
	}
	return nil
}

// Stdin returns the newest state of the input.
func (c *Attachment) Stdin() api.AttachStdin {
	if m := c.Last(func(m *api.AttachMessage) bool { return m.Stdin != nil }); m != nil {
		return *m.Stdin
	}
	return api.AttachStdin{}
}

// Complaint returns the code and detail of the newest error, or "".
func (c *Attachment) Complaint() string {
	if m := c.Last(func(m *api.AttachMessage) bool { return m.Error != nil }); m != nil {
		return string(m.Error.Code) + ": " + m.Error.Detail
	}
	return ""
}

// Closed reads to the end of the connection and returns the close code.
func (c *Attachment) Closed() websocket.StatusCode {
	ctx, cancel := context.WithTimeout(c.T.Context(), 20*time.Second)
	defer cancel()
	for {
		if err := c.one(ctx); err != nil {
			return websocket.CloseStatus(err)
		}
	}
}

// TypeIn sends input for the program.
func (c *Attachment) TypeIn(text string) { c.Raw("\x00" + text) }

// Say sends a control message.
func (c *Attachment) Say(json string) { c.Raw("\x03" + json) }

// Raw sends a message whose first byte is its channel.
func (c *Attachment) Raw(message string) {
	c.T.Helper()
	if err := c.Conn.Write(c.T.Context(), websocket.MessageBinary, []byte(message)); err != nil {
		c.T.Fatal(err)
	}
}
