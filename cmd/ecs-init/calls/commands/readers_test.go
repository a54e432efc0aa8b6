package commands

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"ecs/cmd/ecs-init/calls/process"
	"ecs/internal/sandbox"
)

// piped starts a fake process. The test acts for it by reading stdin, writing stdout and calling exit.
type piped struct {
	stdin, stdout *os.File
	exit          func()
}

func (s *piped) Start(*sandbox.Command) (*process.Process, error) {
	p := &process.Process{PID: noSuchPID, Ended: make(chan struct{}), Shortage: noShortage}
	var errIn, errOut error
	var input, output *os.File
	s.stdin, input, errIn = os.Pipe()
	output, s.stdout, errOut = os.Pipe()
	p.Input, p.Output[0] = serialOf(input), serialOf(output)
	s.exit = sync.OnceFunc(func() { s.stdout.Close(); s.stdin.Close(); close(p.Ended) })
	return p, errors.Join(errIn, errOut)
}

// startPiped starts the command "c". Its client has streams without a buffer, so a call that is not read blocks at once.
func startPiped(t *testing.T) (*piped, sandbox.Client) {
	p := new(piped)
	table := New(p, 4*sandbox.MaxKept)
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	client := sandbox.Client{Open: func(context.Context) (io.ReadWriteCloser, error) {
		near, far := net.Pipe()
		calls.Go(func() {
			defer far.Close()
			conn := sandbox.NewConn(far)
			q, err := conn.Request()
			if err == nil && q.Op == sandbox.OpInput {
				err = table.Control(conn, q)
			} else if err == nil {
				err = table.Output(t.Context(), conn, q)
			}
			if refusal, ok := errors.AsType[*sandbox.Error](err); ok {
				conn.SendReply(sandbox.Reply{Error: refusal})
			}
		})
		return near, nil
	}}
	out, err := client.Run(t.Context(), sandbox.Command{Name: "c", OpenStdin: true}, 0)
	if err != nil {
		t.Fatal(err)
	}
	out.Close()
	t.Cleanup(p.exit)
	return p, client
}

// drain returns how many bytes a call gets without a gap.
func drain(out *sandbox.Output) (n int64, err error) {
	defer out.Close()
	for {
		piece, err := out.Next()
		if err == io.EOF {
			return n, nil
		} else if err != nil {
			return n, err
		} else if piece.Offset != n {
			return n, fmt.Errorf("the output has a gap, because the next piece begins at offset %d", piece.Offset)
		}
		n += int64(len(piece.Data))
	}
}

func TestAReaderThatReconnectsDoesNotWaitForItsEarlierCall(t *testing.T) {
	const size = 4 * sandbox.MaxKept
	p, client := startPiped(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	follow := func(reader string) *sandbox.Output {
		out, err := client.Follow(ctx, "c", reader, sandbox.Offsets{})
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	dead := follow("me")
	var running sync.WaitGroup
	for _, reader := range []string{"", "", "other", "me"} {
		out := follow(reader)
		running.Go(func() {
			if n, err := drain(out); n != size || err != nil {
				t.Errorf("the reader %q got %d bytes, %v, want %d", reader, n, err, size)
			}
		})
	}
	running.Go(func() {
		p.stdout.Write(make([]byte, size))
		p.exit()
	})
	defer context.AfterFunc(ctx, p.exit)()
	running.Wait()
	_, err := drain(dead)
	if e, ok := errors.AsType[*sandbox.Error](err); !ok || e.Kind != sandbox.Replaced {
		t.Errorf("the earlier call ended with %v, want it told that it was replaced", err)
	}
}

// A caller behind a proxy that cuts long requests repeats its call, and the helper does not see the earlier ones end.
func TestTheLatestCallWithInputOutlastsItsEarlierTries(t *testing.T) {
	const tries, size = 3 * maxWaitingInputs, 2 * maxPipe
	p, client := startPiped(t)
	ended, last := make(chan error, tries), make(chan error, 1)
	try := func(result chan<- error) {
		_, err := client.Input(t.Context(), "c", 0, bytes.NewReader(make([]byte, size)), true)
		result <- err
	}
	for range tries {
		go try(ended)
	}
	for range tries - 1 - maxWaitingInputs {
		if e, ok := errors.AsType[*sandbox.Error](<-ended); !ok || e.Kind != sandbox.TooMany {
			t.Errorf("got %v, want the call refused as one too many", e)
		}
	}
	go try(last)
	select {
	case <-ended: // it has taken the place of an earlier one
	case err := <-last:
		t.Fatalf("the latest call ended with %v, want it to wait", err)
	}
	if n, err := io.Copy(io.Discard, p.stdin); n != size || err != nil {
		t.Errorf("the command has read %d bytes, %v, want each of %d once", n, err, size)
	}
	if err := <-last; err != nil {
		t.Errorf("once the command reads: %v", err)
	}
	for range maxWaitingInputs {
		<-ended
	}
}

func TestAnEndedCommandKeepsItsOutputForTheReaderThatItAwaits(t *testing.T) {
	const budget, each = 1 << 20, 60_000
	table := New(new(printer), budget)
	spec := &sandbox.Command{Name: "awaiting", Argv: []string{fmt.Sprint(each)}, TTY: &sandbox.Size{}, AwaitReader: true}
	q := sandbox.Request{Op: sandbox.OpStart, Then: sandbox.OpResult, Command: spec, Wait: time.Minute}
	if err := table.Output(t.Context(), sandbox.NewConn(new(bytes.Buffer)), q); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		if err := runToEnd(t, table, fmt.Sprint(i), each); err != nil {
			t.Fatal(err)
		}
	}
	if kept, next := table.named["awaiting"].out[0], table.named["0"].out[0]; kept.base != 0 || next.base != each {
		t.Errorf("the awaiting command has its output from %d, and the next one from %d; want all and nothing", kept.base, next.base)
	}
}
