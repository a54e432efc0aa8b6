package interpreter

import (
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"ecs/internal/portdomain"
	"ecs/internal/sandbox"
	"ecs/proto/api"
)

//go:embed python/*.py
var program embed.FS

const (
	startWithin = 50 * time.Second
	// maxLastWords is how many bytes of the output of a failed start are reported.
	maxLastWords = 500
)

// script returns the program with its settings; see python/boot.py.
func (c Client) script() []byte {
	sources := map[string]string{}
	files, _ := program.ReadDir("python") // embedded files can always be read
	for _, f := range files {
		text, _ := program.ReadFile("python/" + f.Name())
		sources[strings.TrimSuffix(f.Name(), ".py")] = string(text)
	}
	setup := map[string]any{"key": c.key(), "port": portdomain.InterpreterPort, "grace": grace.Seconds(),
		"memory":  api.Size(c.task.Spec.Resources.Memory).String(),
		"resumed": number(c.task.OutlivedContainer() || c.task.ForkOf != ""), "rolled_back": number(c.task.Rollback.LostChanges())}
	// JSON with only strings and numbers can always be encoded, and is valid Python.
	arguments, _ := json.Marshal([]any{"ecs_events ecs_answer ecs_context ecs_record ecs_server", sources, setup})
	return fmt.Appendf(nil, "%sboot(*%s)\n", sources["boot"], arguments)
}

func number(truth bool) int {
	if truth {
		return 1
	}
	return 0
}

// startOrAwait starts the interpreter. Concurrent calls share one start, because many Python processes could exhaust the sandbox's memory.
// If several control nodes start an interpreter, only the process that binds the port keeps running.
func (c Client) startOrAwait(ctx context.Context) error {
	own := &start{done: make(chan struct{})}
	if found, busy := c.service.starting.LoadOrStore(c.task.ID, own); busy {
		select {
		case <-found.(*start).done:
			if refusal := found.(*start).refusal; refusal != nil {
				return new(*refusal)
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer close(own.done)
	defer c.service.starting.Delete(c.task.ID)
	err := c.start(ctx)
	if refusal, ok := errors.AsType[*sandbox.Error](err); ok {
		own.refusal = new(*refusal)
	}
	return err
}

// start is an interpreter start in progress. Waiting calls share its *sandbox.Error, and retry if it fails in any other way.
type start struct {
	done    chan struct{}
	refusal *sandbox.Error
}

func (c Client) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	for _, name := range []string{"python3", "python"} {
		out, err := c.service.Commands(c.task).RunAndFollow(ctx, sandbox.Command{Name: "ecs-interpreter-" + rand.Text(), Stdin: c.script(), Timeout: startWithin,
			Argv: []string{name, "-I", "-", sandbox.InterpreterMark}})
		if err == nil {
			return awaitExit(out)
		}
		if !sandbox.RefusedAs(err, sandbox.NoProgram) {
			return err
		}
	}
	return sandbox.Refuse(sandbox.NoProgram, "running code needs Python, but the image %s has neither python3 nor python in its PATH; "+
		"use an image such as python:3.13-slim, or run a command instead", c.task.Spec.Image)
}

func awaitExit(out *sandbox.Output) error {
	defer out.Close()
	var last []byte
	for {
		piece, err := out.Next()
		switch exit := out.Status.Exit; {
		case err == nil:
			last = append(last, piece.Data...)
			last = last[max(0, len(last)-maxLastWords):]
		case err != io.EOF:
			return err
		case exit == nil || exit.Code == 0:
			return nil
		case exit.Shortage != "":
			return sandbox.Refuse(sandbox.NotExecutable, "the interpreter cannot start: %s", exit.Shortage)
		default:
			return sandbox.Refuse(sandbox.NotExecutable, "the interpreter needs Python 3.8 or later with its standard library, "+
				"and has ended with the code %d in this sandbox: %s", exit.Code, printable(string(last)))
		}
	}
}
