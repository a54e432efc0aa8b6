package interpreter

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Kind is the type of an Event.
type Kind string

// The kinds of events, with their fields.
const (
	Alive    Kind = "alive"   // the call was accepted; it is repeated for proxies that close silent connections
	Begun    Kind = "begun"   // the number of the call in its context
	Stdout   Kind = "stdout"  // text
	Stderr   Kind = "stderr"  // text
	Result   Kind = "result"  // pairs of a MIME type and data
	Main     Kind = "main"    // like Result, for the value of the last expression
	Failure  Kind = "error"   // name, value and traceback
	TimedOut Kind = "timeout" // the code is being interrupted
	Omitted  Kind = "omitted" // something was too large, or this node had no memory for it and names its kind

	// Restarted precedes the output of the first call after a context has lost its variables. Its field explains the loss.
	Restarted Kind = "restarted"

	described Kind = "context" // name, language and directory
	refused   Kind = "refused" // reason and message
	ended     Kind = "end"
)

// TableType is the MIME type of a pandas table as a JSON object with a list for each column.
const TableType = "application/vnd.ecs.table+json"

const (
	maxEventBytes = 8 << 20
	maxFields     = 64
	pairs         = -1
)

var fieldsOf = map[Kind]int{Alive: 0, Begun: 1, Stdout: 1, Stderr: 1, Result: pairs, Main: pairs, Failure: 3,
	TimedOut: 0, Omitted: 0, Restarted: 1, described: 3, refused: 2, ended: 0}

var errProtocol = errors.New("the response of the interpreter is not valid")

// Event is one message in the interpreter's response. Its fields depend on its kind, and are valid UTF-8. On the wire, a line with the kind
// and the field sizes precedes the fields, so that, unlike with JSON, the memory it needs is known before it is read.
type Event struct {
	Kind   Kind
	Fields []string
}

// Count returns the number in an event of the kind Begun.
func (e Event) Count() int {
	n, _ := strconv.ParseUint(e.Fields[0], 10, 31) // a wrong number harms only the sandbox's own caller
	return int(n)
}

// Formats returns the data of a Result or Main by MIME type.
func (e Event) Formats() map[string]string {
	formats := map[string]string{}
	for i := 0; i < len(e.Fields); i += 2 {
		formats[e.Fields[i]] = e.Fields[i+1]
	}
	return formats
}

// readHead returns the kind of the next event, the sizes of its fields, and their sum.
func readHead(from *bufio.Reader) (kind Kind, sizes []int, total int, err error) {
	line, err := from.ReadSlice('\n')
	if err != nil {
		return "", nil, 0, err
	}
	words := strings.SplitN(string(line[:len(line)-1]), " ", maxFields+1)
	for _, word := range words[1:] {
		size, err := strconv.ParseUint(word, 10, 24)
		if total += int(size); err != nil || total > maxEventBytes {
			return "", nil, 0, errProtocol
		}
		sizes = append(sizes, int(size))
	}
	kind = Kind(words[0])
	if want, known := fieldsOf[kind]; !known || want != len(sizes) && (want != pairs || len(sizes)%2 != 0) {
		return "", nil, 0, errProtocol
	}
	return kind, sizes, total, nil
}

// readEvent returns the next event. It resizes the reservation to the memory that the event and its JSON encoding need.
func readEvent(from *bufio.Reader, held *reservation) (Event, error) {
	held.resize(0)
	kind, sizes, total, err := readHead(from)
	if err != nil {
		return Event{}, err
	}
	if !held.resize(2 * total) {
		_, err := from.Discard(total)
		return insteadOf(kind), err
	}
	e := Event{Kind: kind}
	for _, size := range sizes {
		field := make([]byte, size)
		if _, err := io.ReadFull(from, field); err != nil {
			return Event{}, err
		}
		if !utf8.Valid(field) {
			return Event{}, errProtocol
		}
		e.Fields = append(e.Fields, string(field))
	}
	if !held.resize(memoryFor(e.Fields...)) {
		return insteadOf(kind), nil
	}
	return e, nil
}

// insteadOf returns a placeholder for an event that exceeds the memory budget. Failing the call would make clients rerun the code.
func insteadOf(kind Kind) Event {
	if kind == Failure {
		return Failed("ErrorTooLarge", "the code has raised an error for whose text the control node has no memory at the moment")
	}
	return Event{Kind: Omitted, Fields: []string{string(kind)}}
}

// Failed returns a Failure event for an error that ECS reports, as opposed to an exception that the code has raised.
func Failed(name, why string) Event {
	return Event{Failure, []string{name, why, name + ": " + why + "\n"}}
}
