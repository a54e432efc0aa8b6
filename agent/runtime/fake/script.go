package fake

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// blockLines and spewPeriod determine how much is written at once.
const (
	blockLines = 1000
	spewPeriod = 251
)

// step is one step of a script. It returns the program's exit, or nil to continue. It
// checks ctx whenever it writes or waits.
type step func(ctx context.Context, to stdio, args []string) (*runtime.Exit, error)

// program is a container as seen by its program.
type program struct{ *container }

// stdio is a script's input and output.
type stdio struct {
	runtime.Sink
	input *input
	files *files
	stop  *stopSignal
	used  *task.Usage
	hosts *hostFilter
}

func (p program) stdio(ctx context.Context) stdio {
	out, err := contextWriter{ctx, p.streams[0]}, contextWriter{ctx, p.streams[1]}
	if p.spec.TTY {
		err = out // a terminal has one output stream
	}
	return stdio{runtime.Sink{Stdout: out, Stderr: err}, p.input, &p.files, &p.stop, &p.used, &p.hosts}
}

// steps returns the steps by name.
func steps() map[string]step {
	return map[string]step{
		"print":    text(func(s stdio) io.Writer { return s.Stdout }, ""),
		"eprint":   text(func(s stdio) io.Writer { return s.Stderr }, ""),
		"echo":     text(func(s stdio) io.Writer { return s.Stdout }, "\n"),
		"bytes":    everyByte,
		"lines":    lines,
		"spew":     spew,
		"sleep":    sleepFor,
		"burn":     burn,
		"alloc":    alloc,
		"exit":     exit,
		"signal":   signal,
		"trap":     trap,
		"cat":      cat,
		"size":     size,
		"write":    makeFile(tar.TypeReg),
		"mkdir":    makeFile(tar.TypeDir),
		"link":     makeFile(tar.TypeSymlink),
		"fill":     fill,
		"reach":    reach,
		"initgone": func(context.Context, stdio, []string) (*runtime.Exit, error) { return initGone, nil },
		"oom": func(context.Context, stdio, []string) (*runtime.Exit, error) {
			return &runtime.Exit{Code: 128 + 9, Signal: "SIGKILL", OOMKilled: true}, nil
		},
	}
}

// initGone is the exit of a program that kills its container's init too. Only a process
// that waits at that moment learns of it.
var initGone = &runtime.Exit{Code: sigkilled, Signal: "SIGKILL"}

func known(word string) bool { return steps()[word] != nil }

// run runs a script and returns its exit, or nil if ctx ended it.
func run(ctx context.Context, script []string, p program) *runtime.Exit {
	language, to := steps(), p.stdio(ctx)
	for len(script) > 0 {
		var words []string
		words, script = cut(script)
		if len(words) == 0 {
			continue
		}
		if ctx.Err() != nil {
			return nil
		}
		do := language[words[0]]
		if do == nil {
			fmt.Fprintf(to.Stderr, "no such step: %s\n", words[0])
			return &runtime.Exit{Code: 2}
		}
		end, err := do(ctx, to, words[1:])
		switch {
		case ctx.Err() != nil && end == nil:
			return nil
		case err != nil:
			fmt.Fprintf(to.Stderr, "%s: %v\n", words[0], err)
			return &runtime.Exit{Code: 2}
		case end != nil:
			return end
		}
	}
	return &runtime.Exit{}
}

// cut returns the words up to the next ";".
func cut(script []string) (words, rest []string) {
	for i, w := range script {
		if w == ";" {
			return script[:i], script[i+1:]
		}
	}
	return script, nil
}

func text(of func(stdio) io.Writer, end string) step {
	return func(_ context.Context, to stdio, args []string) (*runtime.Exit, error) {
		_, err := io.WriteString(of(to), strings.Join(args, " ")+end)
		return nil, err
	}
}

func everyByte(_ context.Context, to stdio, _ []string) (*runtime.Exit, error) {
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	_, err := to.Stdout.Write(all)
	return nil, err
}

func lines(ctx context.Context, to stdio, args []string) (*runtime.Exit, error) {
	n, err := number(args)
	if err != nil {
		return nil, err
	}
	var out [2]bytes.Buffer
	for i := range n {
		fmt.Fprintf(&out[i%2], "line %d\n", i)
		if i%blockLines != blockLines-1 && i != n-1 {
			continue
		}
		if ctx.Err() != nil {
			return nil, nil
		}
		for s, w := range []io.Writer{to.Stdout, to.Stderr} {
			if _, err := out[s].WriteTo(w); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

func spew(ctx context.Context, to stdio, args []string) (*runtime.Exit, error) {
	n, err := number(args)
	if err != nil {
		return nil, err
	}
	block := make([]byte, spewPeriod*128)
	for i := range block {
		block[i] = byte(i % spewPeriod)
	}
	for n > 0 && ctx.Err() == nil {
		k := min(n, len(block))
		if _, err := to.Stdout.Write(block[:k]); err != nil {
			return nil, err
		}
		n -= k
	}
	return nil, nil
}

func sleepFor(ctx context.Context, _ stdio, args []string) (*runtime.Exit, error) {
	if len(args) != 1 {
		return nil, fmt.Errorf("got %d words, want a duration", len(args))
	}
	d, err := time.ParseDuration(args[0])
	if err != nil {
		return nil, err
	}
	_ = wait.Sleep(ctx, d) // run checks ctx
	return nil, nil
}

// burn uses one CPU for a duration.
func burn(ctx context.Context, to stdio, args []string) (*runtime.Exit, error) {
	began := time.Now()
	end, err := sleepFor(ctx, to, args)
	to.used.CPU += time.Since(began)
	return end, err
}

func alloc(_ context.Context, to stdio, args []string) (*runtime.Exit, error) {
	n, err := number(args)
	to.used.MemoryPeak += int64(n)
	return nil, err
}

func exit(_ context.Context, _ stdio, args []string) (*runtime.Exit, error) {
	code, err := number(args)
	if err != nil {
		return nil, err
	}
	return &runtime.Exit{Code: code & 0xff}, nil
}

// signal ends the program. As with the real engine, only the exit code shows the signal.
func signal(_ context.Context, _ stdio, args []string) (*runtime.Exit, error) {
	numbers := map[string]int{"HUP": 1, "INT": 2, "QUIT": 3, "ABRT": 6, "KILL": 9, "USR1": 10, "SEGV": 11, "TERM": 15}
	n := numbers[strings.TrimPrefix(strings.Join(args, " "), "SIG")]
	if n == 0 {
		return nil, fmt.Errorf("no such signal: %q", args)
	}
	return &runtime.Exit{Code: 128 + n}, nil
}

// trap waits for the stop signal.
func trap(ctx context.Context, to stdio, args []string) (*runtime.Exit, error) {
	if len(args) != 1 {
		return nil, fmt.Errorf("got %d words, want a duration", len(args))
	}
	d, err := time.ParseDuration(args[0])
	if err != nil {
		return nil, err
	}
	came := to.stop.handle()
	if _, err := io.WriteString(to.Stdout, "ready\n"); err != nil {
		return nil, err
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-came:
		_, err := io.WriteString(to.Stdout, "got SIGTERM\n")
		return nil, err
	case <-timer.C:
		return nil, fmt.Errorf("no SIGTERM in %s", d)
	case <-ctx.Done():
		return nil, nil // run checks ctx
	}
}

func number(args []string) (int, error) {
	if len(args) != 1 {
		return 0, fmt.Errorf("got %d words, want a number", len(args))
	}
	return strconv.Atoi(args[0])
}

// cat copies files, or the standard input, to the standard output.
func cat(ctx context.Context, to stdio, files []string) (*runtime.Exit, error) {
	for _, name := range files {
		content, err := to.files.read(name)
		if err == nil {
			_, err = to.Stdout.Write(content)
		}
		if err != nil {
			return nil, err
		}
	}
	for len(files) == 0 {
		p, err := to.input.next(ctx)
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err == nil {
			_, err = to.Stdout.Write(p)
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// size prints the terminal's rows and columns.
func size(_ context.Context, to stdio, _ []string) (*runtime.Exit, error) {
	rows, cols := to.input.size()
	_, err := fmt.Fprintf(to.Stdout, "%d %d\n", rows, cols)
	return nil, err
}
