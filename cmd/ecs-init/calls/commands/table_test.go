package commands

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"ecs/cmd/ecs-init/calls/process"
	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

func TestRingKeepsTheLastBytesAndWhatIsStillNeeded(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var r ring
		var all []byte
		for range 100 {
			if r.size() == 0 || random.IntN(20) == 0 && r.size() < 256 {
				r.resize(max(4, 2*r.size()))
			}
			keep := r.base + random.Int64N(r.end-r.base+1)
			space := r.space(keep)
			if len(space) == 0 && r.end-keep < r.size() {
				t.Fatalf("no space in %+v although only the bytes from %d are needed", r, keep)
			}
			n := random.IntN(len(space) + 1)
			for i := range n {
				space[i] = byte(random.Uint32())
			}
			all = append(all, space[:n]...)
			r.advance(n)
			var kept []byte
			for at := r.base; at < r.end; at = r.base + int64(len(kept)) {
				kept = append(kept, r.from(at)...)
			}
			if r.base > keep || !bytes.Equal(kept, all[r.base:]) {
				t.Fatalf("the ring has %v from %d; want %v, from %d at least", kept, r.base, all, keep)
			}
		}
	}
}

// noSuchPID is beyond the ids of Linux, so that a signal to a fake process reaches nothing.
const noSuchPID = 1 << 30

func noShortage() string { return "" }

// serialOf replaces a file by one of the helper.
func serialOf(f *os.File) *serial.File {
	defer f.Close()
	fd, err := syscall.Dup(int(f.Fd()))
	if err != nil {
		panic(err)
	}
	return serial.NewFile(fd)
}

// printer starts processes that have ended already, after writing as many bytes as their argument says.
type printer struct{ starts int }

func (s *printer) Start(c *sandbox.Command) (*process.Process, error) {
	s.starts++
	n, _ := strconv.Atoi(c.Argv[0])
	from, to, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer to.Close()
	terminal := serialOf(from)
	p := &process.Process{PID: noSuchPID, Input: terminal, Output: [2]*serial.File{terminal}, Ended: make(chan struct{}), Shortage: noShortage}
	close(p.Ended)
	_, err = to.Write(make([]byte, n))
	return p, err
}

func runToEnd(t *testing.T, table *Table, name string, bytesOut int) error {
	spec := &sandbox.Command{Name: name, Argv: []string{strconv.Itoa(bytesOut)}, TTY: &sandbox.Size{}}
	return table.Output(t.Context(), sandbox.NewConn(new(bytes.Buffer)), sandbox.Request{Op: sandbox.OpStart, Then: sandbox.OpResult, Command: spec, Wait: time.Minute})
}

func TestOldCommandsLoseTheirOutputButAreRemembered(t *testing.T) {
	const budget, commands, each = 1 << 20, 100, 60_000
	starter := new(printer)
	table := New(starter, budget)
	for range 2 {
		for i := range commands {
			if err := runToEnd(t, table, fmt.Sprint(i), each); err != nil {
				t.Fatal(err)
			}
		}
	}
	held := int64(0)
	for _, c := range table.named {
		held += c.out[0].size()
	}
	first, last := table.named["0"].out[0], table.named[fmt.Sprint(commands-1)].out[0]
	if starter.starts != commands || held > budget || first.base != each || last.base != 0 || last.end != each {
		t.Errorf("%d starts hold %d bytes, the first from %d and the last from %d; want each command run once, and only the oldest output dropped",
			starter.starts, held, first.base, last.base)
	}
	if e, ok := errors.AsType[*sandbox.Error](runToEnd(t, table, "0", 1)); !ok || e.Kind != sandbox.Conflict {
		t.Errorf("another command with a known name: got %v, want a conflict", e)
	}
}

func TestOnlyTheLastCommandsAreRemembered(t *testing.T) {
	table := New(new(printer), 1<<20)
	for i := range sandbox.MaxRemembered + 1 {
		if err := runToEnd(t, table, fmt.Sprint(i), 0); err != nil {
			t.Fatal(err)
		}
	}
	if len(table.named) != sandbox.MaxRemembered || table.named["0"] != nil || len(table.running) != 0 || table.free < 0 {
		t.Errorf("the table has %d commands, of which %d run, and %d free bytes", len(table.named), len(table.running), table.free)
	}
}
