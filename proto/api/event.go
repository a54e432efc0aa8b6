package api

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Types of events.
const (
	EventState  = "state"  // Event.Task is set
	EventOutput = "output" // Event.Output is set
)

// Event is one server-sent event of a task.
type Event struct {
	// ID is the value of Last-Event-ID that resumes the stream after this event.
	ID     string
	Type   string
	Task   *Task
	Output *OutputEvent
}

// OutputEvent is a piece of one stream of one attempt. The pieces of a stream arrive in
// order. A higher attempt starts again at offset 0.
type OutputEvent struct {
	Attempt  int    `json:"attempt"`
	Stream   string `json:"stream"`
	Offset   int64  `json:"offset"`
	Encoding string `json:"encoding"`
	Data     string `json:"data"`
}

// Content returns the bytes of Data.
func (o *OutputEvent) Content() ([]byte, error) { return decode(o.Encoding, o.Data) }

// maxEvent limits one line of an event stream: a piece of output in base64, or a complete
// task.
const maxEvent = 2 << 20

// eventReader reads the subset of server-sent events that this protocol uses.
type eventReader struct{ lines *bufio.Scanner }

func newEventReader(r io.Reader) *eventReader {
	s := bufio.NewScanner(r)
	s.Buffer(make([]byte, 0, 64<<10), maxEvent)
	return &eventReader{lines: s}
}

// next returns the next event, or io.EOF at a clean end of the stream. It skips events of
// unknown types.
func (r *eventReader) next() (Event, error) {
	var e Event
	var data strings.Builder
	for r.lines.Scan() {
		line := r.lines.Text()
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		case line == "":
			ok, err := e.fill(data.String())
			if err != nil || ok {
				return e, err
			}
			e = Event{}
			data.Reset()
		case name == "id":
			e.ID = value
		case name == "event":
			e.Type = value
		case name == "data":
			data.WriteString(value)
		}
	}
	if err := r.lines.Err(); err != nil {
		return Event{}, fmt.Errorf("read events: %w", err)
	}
	return Event{}, io.EOF
}

func (e *Event) fill(data string) (bool, error) {
	var into any
	var large string
	var cut bool
	switch e.Type {
	case EventState:
		e.Task = new(Task)
		into = e.Task
	case EventOutput:
		e.Output = new(OutputEvent)
		into = e.Output
		data, large, cut = cutBase64(data)
	default:
		return false, nil
	}
	if err := json.Unmarshal([]byte(data), into); err != nil {
		return false, fmt.Errorf("read event %s: %w", e.ID, err)
	}
	if cut { // it was the last member, so it replaces an earlier one with the same name
		e.Output.Data = large
	}
	return true, nil
}

// cutBase64 cuts the last member out of an OutputEvent if it is data in base64. Decoding such a
// long string as JSON would take most of the time of reading it.
func cutBase64(event string) (rest, data string, ok bool) {
	const member, end = `"encoding":"base64","data":"`, `"}`
	at := strings.Index(event[:min(len(event), 200)], member)
	if at < 0 || !strings.HasSuffix(event, end) || len(event) < at+len(member)+len(end) {
		return event, "", false
	}
	data = event[at+len(member) : len(event)-len(end)]
	if strings.ContainsAny(data, `"\`) || !utf8.ValidString(data) {
		return event, "", false
	}
	return event[:at] + `"encoding":"base64"}`, data, true
}
