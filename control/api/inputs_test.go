package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	"ecs/control/api/stream"
	"ecs/internal/task"
)

// fakeInputs plays the agents' side of Inputs. It records what each attempt has read.
type fakeInputs struct {
	mu      sync.Mutex
	got     map[string]string // by task/attempt
	taken   map[string]int64  // by task/attempt/writer
	ended   map[string]bool
	opened  int
	held    chan struct{} // if not nil, the program reads nothing until it is closed
	breaks  int           // how many connections fail after their first piece
	noInput bool
	happens []string
	files   func(at string, tar io.Reader) error // SendFiles
}

func (k *fakeInputs) SendFiles(_ context.Context, t *task.Task, tar io.Reader) error {
	return k.files(fmt.Sprintf("%s/%d", t.ID, attemptOf(t)), tar)
}

type fakeInput struct {
	*fakeInputs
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

func (k *fakeInputs) Input(ctx context.Context, t *task.Task, writer string) (Input, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.got == nil {
		k.got, k.taken, k.ended = map[string]string{}, map[string]int64{}, map[string]bool{}
	}
	k.opened++
	i := &fakeInput{fakeInputs: k, at: fmt.Sprintf("%s/%d", t.ID, attemptOf(t)), writer: writer, pieces: make(chan struct{}, maxPieces), broken: make(chan error, 1)}
	i.ctx, i.cancel = context.WithCancel(ctx)
	if k.breaks > 0 {
		k.breaks--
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
		i.mu.Lock()
		defer i.mu.Unlock()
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
	i.mu.Lock()
	defer i.mu.Unlock()
	i.happens = append(i.happens, what)
	return nil
}

func (i *fakeInput) Resize(rows, cols uint16) error { return i.note(fmt.Sprintf("%dx%d", rows, cols)) }
func (i *fakeInput) Signal(s syscall.Signal) error  { return i.note(s.String()) }

func (i *fakeInput) Taken() (int64, bool, error) {
	select {
	case <-i.pieces:
	case <-i.ctx.Done():
		return 0, false, i.ctx.Err()
	}
	i.mu.Lock()
	held, noInput := i.held, i.noInput
	i.mu.Unlock()
	if noInput {
		return 0, false, fmt.Errorf("write: %w", stream.ErrNoInput)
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

func (i *fakeInput) Close() { i.cancel() }

func (k *fakeInputs) text(at string) (string, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.got[at], k.ended[at]
}
