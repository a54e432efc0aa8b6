package procs

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"ecs/internal/daemon"
	"ecs/internal/task"
)

// Late is the last word of the command of a program that ends as late as possible: the
// outer fence acts a second before the end of the lease and may take two. The leader's
// margin after the lease covers that.
const Late = "late"

// Retried are the programs besides beat. They take its arguments, but write half of their output at their start, and
// only their first attempt exits with CODE. AttemptOutput says how they differ.
var Retried = []string{"repeat", "differ", "shrink"}

// endsLate is how long after the end of its lease such a program ends: just within the
// margin.
const endsLate = 950 * time.Millisecond

// beatEvery is the interval at which a program writes a heartbeat and checks its lease.
const beatEvery = 50 * time.Millisecond

// Run is the program of the attempt in dir. It writes heartbeats until its duration or
// its run timeout is over, or its lease almost is.
func Run(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, "order"))
	if err != nil {
		return err
	}
	var o Order
	if err := json.Unmarshal(text, &o); err != nil {
		return err
	}
	length, code, size, late, err := Parse(o.Command)
	if err != nil {
		return err
	}
	lease, err := os.Open(filepath.Join(dir, "lease"))
	if err != nil {
		return err
	}
	witness, err := os.OpenFile(filepath.Join(o.Witness, witnessName(o)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	for _, id := range o.GPUs {
		if _, err := fmt.Fprintln(witness, "gpu", id); err != nil {
			return err
		}
	}
	ahead := task.FenceAhead
	if late {
		ahead = -endsLate
	}
	output, early := AttemptOutput(o.Command[0], o.Attempt, size), 0
	if slices.Contains(Retried, o.Command[0]) {
		early = len(output) / 2
		if o.Attempt > 1 {
			code = 0
		}
		if err := appendOutput(dir, output[:early]); err != nil {
			return err
		}
	}
	began, wall := daemon.Boottime(), time.Now()
	end := Exit{Code: code, Began: wall}
	for {
		now := daemon.Boottime()
		var deadline [8]byte
		if _, err := lease.ReadAt(deadline[:], 0); err != nil {
			return fmt.Errorf("read the lease: %w", err)
		}
		// The lease is checked before the heartbeat, so that no heartbeat is later than
		// the lease.
		if now >= time.Duration(binary.BigEndian.Uint64(deadline[:]))-ahead {
			end.Lapsed, end.Code = true, sigkilled
			break
		}
		if _, err := fmt.Fprintln(witness, int64(now)); err != nil {
			return err
		}
		if o.Limit > 0 && now-began >= o.Limit {
			end.RunLimit, end.Code = true, sigkilled
			break
		}
		if now-began >= length {
			break
		}
		time.Sleep(min(beatEvery, length-(now-began)))
	}
	end.Run = daemon.Boottime() - began
	if err := appendOutput(dir, output[early:]); err != nil {
		return err
	}
	said, err := json.Marshal(end)
	if err != nil {
		return err
	}
	tmp := filepath.Join(dir, "exit.tmp")
	return errors.Join(os.WriteFile(tmp, said, 0o600), os.Rename(tmp, filepath.Join(dir, "exit")))
}

func appendOutput(dir string, data []byte) error {
	out, err := os.OpenFile(filepath.Join(dir, "out"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = out.Write(data)
	return errors.Join(err, out.Close())
}

// witnessName returns the file for this process's heartbeats. Each process has its own
// file, so that two runs of one attempt can be detected.
func witnessName(o Order) string {
	return fmt.Sprintf("%s.%d.%s.%d-%s", o.Task, o.Attempt, o.Node, os.Getpid(), startOf(os.Getpid()))
}

// Parse parses a program's command: beat FOR CODE BYTES, with Late at the end if only the
// outer fence ends it.
func Parse(command []string) (length time.Duration, code, size int, late bool, err error) {
	if len(command) != 4 && (len(command) != 5 || command[4] != Late) {
		return 0, 0, 0, false, fmt.Errorf("unknown program %v: want beat FOR CODE BYTES [%s]", command, Late)
	}
	length, err = time.ParseDuration(command[1])
	code, err2 := strconv.Atoi(command[2])
	size, err3 := strconv.Atoi(command[3])
	return length, code, size, len(command) == 5, errors.Join(err, err2, err3)
}

// AttemptOutput returns what an attempt of a program writes.
func AttemptOutput(program string, attempt, size int) []byte {
	switch program {
	case "differ":
		return append(fmt.Appendln(nil, "attempt", attempt), Output(size)...)
	case "shrink":
		return Output(size / attempt)
	}
	return Output(size)
}

// Output returns the output of the program beat.
func Output(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i % 251)
	}
	return b
}
