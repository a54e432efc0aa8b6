package api

import "encoding/json"

// AttachProtocol is the WebSocket subprotocol of GET /v2/tasks/{id}/attach.
const AttachProtocol = "attach.v2.ecs"

// Every message is binary. Its first byte is the channel. On ChannelControl the rest is
// an AttachControl in JSON; on the other channels it is data of that stream.
const (
	ChannelStdin   byte = 0 // from the caller; at most AttachPiece bytes
	ChannelStdout  byte = 1
	ChannelStderr  byte = 2
	ChannelControl byte = 3
)

// Limits on what a caller may send.
const (
	AttachPiece  = 32 << 10  // bytes of standard input in one message
	AttachWindow = 256 << 10 // bytes that the program has not read yet, see AttachStdin
	AttachText   = 4 << 10   // bytes of one control message
)

// Codes with which the service closes the connection.
const (
	CloseEnded    = 1000 // the task has finished; the exit message was sent before
	CloseProtocol = 1008 // the caller violated the protocol
	CloseRestart  = 1012 // this node is stopping: reconnect to another one
	CloseLater    = 1013 // this node can't continue now, see the error sent before: reconnect
)

// AttachMessage is one control message. Exactly one member is set.
type AttachMessage struct {
	// From the caller.
	Resize     *TerminalSize `json:"resize,omitempty"`
	Signal     string        `json:"signal,omitempty"` // INT, TERM, ... with or without SIG
	CloseStdin bool          `json:"close_stdin,omitempty"`

	// From the service.
	State *AttachState `json:"state,omitempty"`
	// Attempt is the attempt whose output follows. The output of a higher attempt starts
	// again at offset 0.
	Attempt int          `json:"attempt,omitempty"`
	Stdin   *AttachStdin `json:"stdin,omitempty"`
	Gap     *AttachGap   `json:"gap,omitempty"`
	// Exit is the finished task without its output. It is the last message.
	Exit  *Task    `json:"exit,omitempty"`
	Error *Problem `json:"error,omitempty"`
}

// TerminalSize is the size of a terminal in characters.
type TerminalSize struct {
	Rows uint16 `json:"rows"`
	Cols uint16 `json:"cols"`
}

// AttachState is the progress of an unfinished task.
type AttachState struct {
	State          string `json:"state"`
	Stopping       string `json:"stopping,omitempty"`
	WaitingBecause string `json:"waiting_because,omitempty"`
	QueuePosition  int    `json:"queue_position,omitempty"`
}

// AttachStdin reports what happened to the standard input that was sent.
type AttachStdin struct {
	// Taken is how many bytes of this writer were written to the program's standard
	// input. No more than AttachWindow bytes may be sent beyond it.
	Taken int64 `json:"taken"`
	// Ended: the end of the input was delivered too. Closed: the program accepts no
	// (more) input; what is sent is discarded.
	Ended  bool `json:"ended,omitempty"`
	Closed bool `json:"closed,omitempty"`
	// Refused: the input was closed before the first byte of this writer arrived, for
	// example by another writer.
	Refused bool `json:"refused,omitempty"`
}

// AttachGap reports that output is missing, because the program did not wait any longer.
type AttachGap struct {
	Stream string `json:"stream"`
	// Offset is that of the next byte of the stream.
	Offset int64 `json:"offset"`
}

// Encode returns the message with its channel byte in front.
func (m *AttachMessage) Encode() ([]byte, error) {
	b, err := json.Marshal(m)
	return append([]byte{ChannelControl}, b...), err
}
