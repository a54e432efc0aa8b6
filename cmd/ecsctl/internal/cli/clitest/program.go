package clitest

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
	"testing"

	"github.com/coder/websocket"

	"ecs/proto/api"
)

// Cat prints what it reads and exits at the end.
func Cat() func(string, bool) (string, bool) {
	printed := 0
	return func(all string, end bool) (string, bool) {
		news := all[printed:]
		printed = len(all)
		return news, end
	}
}

// program simulates a task's program and the control node for attached clients.
type program struct {
	t       *testing.T
	service *Service
	// reads is called with all input so far, never concurrently; end is set after the
	// last input. It returns the new output and whether the program exits.
	reads func(all string, end bool) (prints string, exits bool)
	// Drops is how many connections are broken after their first input was accepted and
	// before that was acknowledged.
	Drops int
	// Waiting is the reason why the program has not started, or empty if it has started.
	Waiting string

	mu      sync.Mutex
	in      string
	ended   bool
	out     string
	exited  bool
	changed chan struct{}
	Queries []string
	control []string // resizes and signals
}

// Runs gives the service's task a program. The tests attach to it and do not use the
// event stream.
func (s *Service) Runs(t *testing.T, reads func(all string, end bool) (string, bool)) *program {
	s.Program = &program{t: t, service: s, reads: reads, changed: make(chan struct{})}
	return s.Program
}

// Print adds output that does not depend on input.
func (p *program) Print(text string, exits bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.printed(text, exits)
}

func (p *program) printed(text string, exits bool) {
	p.out += text
	if exits && !p.exited {
		p.exited = true
		p.service.Mu.Lock()
		p.service.State = api.StateFinished
		p.service.Mu.Unlock()
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *program) Typed() (string, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.in, p.ended
}

func (p *program) Told() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.control...)
}

func (p *program) serve(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{api.AttachProtocol}})
	if err != nil {
		p.t.Error(err)
		return
	}
	defer conn.CloseNow()
	conn.SetReadLimit(1 + api.AttachPiece)
	number := func(name string) int {
		n, _ := strconv.Atoi(r.URL.Query().Get(name))
		return n
	}
	p.mu.Lock()
	p.Queries = append(p.Queries, r.URL.RawQuery)
	p.mu.Unlock()
	ctx, cancel := context.WithCancel(r.Context())
	acks := make(chan api.AttachStdin, 100)
	var reading sync.WaitGroup
	reading.Go(func() { defer cancel(); p.listen(ctx, conn, number("stdin"), acks) })
	defer reading.Wait()
	defer cancel()
	p.talk(ctx, conn, number("stdout"), acks)
}

// listen receives messages from the caller.
func (p *program) listen(ctx context.Context, conn *websocket.Conn, offset int, acks chan<- api.AttachStdin) {
	for {
		_, b, err := conn.Read(ctx)
		if err != nil {
			return
		}
		p.mu.Lock()
		if b[0] == api.ChannelControl {
			var m api.AttachMessage
			if err := json.Unmarshal(b[1:], &m); err != nil {
				p.t.Error(err)
			}
			if !m.CloseStdin {
				p.control = append(p.control, string(b[1:]))
				p.mu.Unlock()
				continue
			}
			p.ended = true
		}
		if data := string(b[1:]); b[0] == api.ChannelStdin {
			if offset > len(p.in) {
				p.t.Errorf("input at %d does not follow %d", offset, len(p.in))
			}
			p.in += data[min(len(p.in)-offset, len(data)):]
			offset += len(data)
		}
		dropped := p.Drops > 0
		if dropped {
			p.Drops--
		}
		if p.reads != nil {
			p.printed(p.reads(p.in, p.ended))
		}
		ack := api.AttachStdin{Taken: int64(offset), Ended: p.ended}
		p.mu.Unlock()
		if dropped {
			_ = conn.CloseNow()
			return
		}
		acks <- ack
	}
}

// talk sends all messages to the caller.
func (p *program) talk(ctx context.Context, conn *websocket.Conn, offset int, acks <-chan api.AttachStdin) {
	control := func(m api.AttachMessage) error {
		b, err := m.Encode()
		if err != nil {
			p.t.Error(err)
		}
		return conn.Write(ctx, websocket.MessageBinary, b)
	}
	if p.Waiting != "" {
		_ = control(api.AttachMessage{State: &api.AttachState{State: api.StatePending, WaitingBecause: p.Waiting}})
	} else {
		_ = control(api.AttachMessage{State: &api.AttachState{State: api.StateRunning}})
		_ = control(api.AttachMessage{Attempt: 1})
	}
	for {
		p.mu.Lock()
		out, exited, changed := p.out, p.exited, p.changed
		p.mu.Unlock()
		if len(out) > offset {
			if conn.Write(ctx, websocket.MessageBinary, append([]byte{api.ChannelStdout}, out[offset:]...)) != nil {
				return
			}
			offset = len(out)
		}
		if exited {
			p.service.Mu.Lock()
			task := p.service.Task
			p.service.Mu.Unlock()
			_ = control(api.AttachMessage{Exit: &task})
			_ = conn.Close(api.CloseEnded, "")
			return
		}
		select {
		case ack := <-acks:
			if control(api.AttachMessage{Stdin: &ack}) != nil {
				return
			}
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
