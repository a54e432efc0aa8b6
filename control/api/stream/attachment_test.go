package stream

import (
	"testing"

	"github.com/coder/websocket"

	"ecs/proto/api"
)

// FuzzAttachMessage tests messages that clients send over a WebSocket.
func FuzzAttachMessage(f *testing.F) {
	f.Add([]byte{api.ChannelStdin, 'h', 'i'})
	f.Add(append([]byte{api.ChannelControl}, `{"resize":{"rows":24,"cols":80}}`...))
	f.Add(append([]byte{api.ChannelControl}, `{"signal":"sigint"}`...))
	f.Add(append([]byte{api.ChannelControl}, `{"close_stdin":true}`...))
	f.Add([]byte{9})
	f.Fuzz(func(t *testing.T, message []byte) {
		a := &attachment{input: newInputBuffer(0, true)}
		for range 3 {
			fault := a.handle(websocket.MessageBinary, message)
			if fault != nil && fault.detail == "" {
				t.Error("got a fault without detail")
			}
		}
		if len(a.input.data) > api.AttachWindow {
			t.Errorf("%d bytes are buffered, more than the window", len(a.input.data))
		}
		if fault := a.handle(websocket.MessageText, message); fault == nil || !fault.fatal {
			t.Error("a text message is accepted")
		}
	})
}
