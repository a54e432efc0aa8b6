package api

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/coder/websocket"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/task/signals"
	"ecs/proto/api"
)

// fault is an error in a client's message. A fatal one ends the attachment.
type fault struct {
	detail string
	fatal  bool
}

// read handles the client's messages until the connection ends. It never waits for the
// program, so that pings are answered and signals get through while the program does not
// read its input.
func (a *attachment) read(ctx context.Context, faults chan<- *fault) error {
	for {
		kind, message, err := a.conn.Read(context.WithoutCancel(ctx))
		if err != nil {
			return fmt.Errorf("read from the caller: %w", err)
		}
		p := a.handle(kind, message)
		if p == nil {
			continue
		}
		select {
		case faults <- p:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// handle handles one message.
func (a *attachment) handle(kind websocket.MessageType, message []byte) *fault {
	if kind != websocket.MessageBinary || len(message) == 0 {
		return &fault{detail: "messages must be binary and start with the channel number", fatal: true}
	}
	switch channel, data := message[0], message[1:]; channel {
	case api.ChannelStdin:
		if !a.input.add(data) {
			return &fault{detail: fmt.Sprintf("more than %d bytes of standard input wait for the program; send more when it has read them", api.AttachWindow), fatal: true}
		}
	case api.ChannelControl:
		var m clientMessage
		if err := json.Unmarshal(data, &m); err != nil {
			return &fault{detail: "the control message is not valid JSON: " + err.Error(), fatal: true}
		}
		return a.control(&m)
	default:
		return &fault{detail: fmt.Sprintf("clients cannot send on channel %d", channel), fatal: true}
	}
	return nil
}

// clientMessage has the members of api.AttachMessage that a client sends.
type clientMessage struct {
	Resize     *struct{ Rows, Cols dimension } `json:"resize"`
	Signal     string                          `json:"signal"`
	CloseStdin bool                            `json:"close_stdin"`
}

// dimension is a number of rows or columns. Like every whole number of the API, it may be
// written as 24.0.
type dimension uint16

// UnmarshalJSON implements json.Unmarshaler.
func (d *dimension) UnmarshalJSON(text []byte) error {
	n, err := strictjson.ParseCount(string(text))
	if err != nil || n < 0 || n > math.MaxUint16 {
		return fmt.Errorf("rows and cols must be whole numbers up to %d", math.MaxUint16)
	}
	*d = dimension(n)
	return nil
}

// control handles a control message. Its errors do not end the attachment.
func (a *attachment) control(m *clientMessage) *fault {
	switch {
	case m.Resize != nil:
		if m.Resize.Rows == 0 || m.Resize.Cols == 0 {
			return &fault{detail: "a terminal must have at least one row and one column"}
		}
		a.input.resize(api.TerminalSize{Rows: uint16(m.Resize.Rows), Cols: uint16(m.Resize.Cols)})
	case m.Signal != "":
		s, ok := signals.Parse(m.Signal)
		if !ok {
			return &fault{detail: fmt.Sprintf("there is no signal %q", m.Signal)}
		}
		if !a.input.signal(s) {
			return &fault{detail: "too many signals wait for the program; this one was discarded"}
		}
	case m.CloseStdin:
		a.input.close()
	default:
		return &fault{detail: "a control message must have one of the members resize, signal and close_stdin"}
	}
	return nil
}
