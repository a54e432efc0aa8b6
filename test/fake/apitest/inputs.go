package apitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	"ecs/control/relay"
	"ecs/internal/task"
)

// FakeInputs plays the agents' side of Inputs. It records what each attempt has read.
type FakeInputs struct {
	Mu      sync.Mutex
	got     map[string]string // by task/attempt
	taken   map[string]int64  // by task/attempt/writer
	ended   map[string]bool
	opened  int
	Held    chan struct{} // if not nil, the program reads nothing until it is closed
	Breaks  int           // how many connections fail after their first piece
	NoInput bool
	Happens []string
	Files   func(at string, tar io.Reader) error // SendFiles
}

// SendFiles calls Files.
func (k *FakeInputs) SendFiles(_ context.Context, t *task.Task, tar io.Reader) error {
	return k.Files(fmt.Sprintf("%s/%d", t.ID, attemptOf(t)), tar)
}

type fakeInput struct {
	*FakeInputs
	at, writer string
	ctx        context.Context
	cancel     context.CancelFunc
	pieces     chan struct{}
	broken     chan error
	breaks     bool
	last       struct {
		sync.Mutex
		acks []func() (int64, bool)
	}
}

// Input opens the input of a task's current attempt.
func (k *FakeInputs) Input(ctx context.Context, t *task.Task, writer string) (relay.Input, error) {
	k.Mu.Lock()
	defer k.Mu.Unlock()
	if k.got == nil {
		k.got, k.taken, k.ended = map[string]string{}, map[string]int64{}, map[string]bool{}
	}
	k.opened++
	i := &fakeInput{FakeInputs: k, at: fmt.Sprintf("%s/%d", t.ID, attemptOf(t)), writer: writer, pieces: make(chan struct{}, maxPieces), broken: make(chan error, 1)}
	i.ctx, i.cancel = context.WithCancel(ctx)
	if k.Breaks > 0 {
		k.Breaks--
		i.breaks = true
	}
	return i, nil
}

// maxPieces is how many pieces of input an agent buffers.
const maxPieces = 8

// Give queues a piece like an agent, which refuses more than maxPieces.
func (i *fakeInput) Give(offset int64, data []byte, end bool) error {
	data = append([]byte(nil), data...)
	i.last.Lock()
	defer i.last.Unlock()
	i.last.acks = append(i.last.acks, func() (int64, bool) {
		i.Mu.Lock()
		defer i.Mu.Unlock()
		w := i.at + "/" + i.writer
		if skip := i.taken[w] - offset; skip < int64(len(data)) {
			i.got[i.at] += string(data[max(0, skip):])
		}
		i.taken[w] = max(i.taken[w], offset+int64(len(data)))
		i.ended[i.at] = i.ended[i.at] || end
		return i.taken[w], i.ended[i.at]
	})
	select {
	case i.pieces <- struct{}{}:
		return nil
	default:
		return errors.New("too many pieces ahead")
	}
}

func (i *fakeInput) note(what string) error {
	i.Mu.Lock()
	defer i.Mu.Unlock()
	i.Happens = append(i.Happens, what)
	return nil
}

// Resize implements relay.Input.
func (i *fakeInput) Resize(rows, cols uint16) error { return i.note(fmt.Sprintf("%dx%d", rows, cols)) }

// Signal implements relay.Input.
func (i *fakeInput) Signal(s syscall.Signal) error { return i.note(s.String()) }

// Taken implements relay.Input.
func (i *fakeInput) Taken() (int64, bool, error) {
	select {
	case <-i.pieces:
	case <-i.ctx.Done():
		return 0, false, i.ctx.Err()
	}
	i.Mu.Lock()
	held, noInput := i.Held, i.NoInput
	i.Mu.Unlock()
	if noInput {
		return 0, false, fmt.Errorf("write: %w", relay.ErrNoInput)
	}
	if held != nil {
		select {
		case <-held:
		case <-i.ctx.Done():
			return 0, false, i.ctx.Err()
		}
	}
	i.last.Lock()
	ack := i.last.acks[0]
	i.last.acks = i.last.acks[1:]
	i.last.Unlock()
	taken, ended := ack()
	if i.breaks { // the program has read the piece, but the acknowledgement is lost
		return 0, false, errors.New("connection reset")
	}
	return taken, ended, nil
}

// Close ends the stream.
func (i *fakeInput) Close() { i.cancel() }

// Text returns what the attempt "task/number" has read, and whether its input has ended.
func (k *FakeInputs) Text(at string) (string, bool) {
	k.Mu.Lock()
	defer k.Mu.Unlock()
	return k.got[at], k.ended[at]
}
