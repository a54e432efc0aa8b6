package interpreter

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"ecs/proto/api"
)

const (
	maxResults = 1000
	// fieldOverhead is the memory of a field of a result apart from its text.
	fieldOverhead = 128
	// completeWithin is the time a call gets beyond its timeout, to start the interpreter and interrupt the code. Clients wait longer.
	completeWithin = 80 * time.Second
)

// Collect runs code, which must have a timeout, and passes its complete output to the callback. The result counts against the owner's memory
// budget until the callback returns.
func (c Client) Collect(ctx context.Context, code Code, use func(*api.CodeResult) error) error {
	ctx, cancel := context.WithTimeout(ctx, code.Timeout+completeWithin)
	defer cancel()
	all := collector{held: c.reservation(), result: api.CodeResult{Results: []api.CodeOutput{}}}
	defer all.held.resize(0)
	if err := c.Run(ctx, code, func(e Event, _ bool) error { all.add(e); return nil }); err != nil {
		return err
	}
	if all.result.TimedOut && all.result.Error == nil {
		all.add(Failed("TimeoutError", "the code was interrupted at its timeout"))
	}
	all.result.Stdout, all.result.Stderr = string(all.stdout), string(all.stderr)
	return use(&all.result)
}

type collector struct {
	held           reservation
	result         api.CodeResult
	stdout, stderr []byte
	resultBytes    int
}

func (c *collector) add(e Event) {
	switch e.Kind {
	case Begun:
		c.result.ExecutionCount = e.Count()
	case Stdout:
		c.stdout = c.keepEnd(c.stdout, e.Fields[0], &c.result.StdoutTruncated)
	case Stderr:
		c.stderr = c.keepEnd(c.stderr, e.Fields[0], &c.result.StderrTruncated)
	case Result, Main:
		c.addResult(e)
	case Failure:
		// A small error needs no reservation, because only one is kept.
		if need := memoryFor(e.Fields...); need > freeMemory && !c.grow(need) {
			e = insteadOf(Failure)
		}
		c.result.Error = &api.CodeError{Name: e.Fields[0], Value: e.Fields[1], Traceback: e.Fields[2]}
	case Restarted:
		c.result.Restarted = e.Fields[0]
	case TimedOut:
		c.result.TimedOut = true
	case Omitted:
		c.result.Truncated = true
		c.result.StdoutTruncated = c.result.StdoutTruncated || slices.Contains(e.Fields, string(Stdout))
		c.result.StderrTruncated = c.result.StderrTruncated || slices.Contains(e.Fields, string(Stderr))
	}
}

// grow changes the reserved memory. If that fails, the result counts as truncated.
func (c *collector) grow(bytes int) bool {
	ok := c.held.resize(c.held.size + bytes)
	c.result.Truncated = c.result.Truncated || !ok
	return ok
}

func (c *collector) addResult(e Event) {
	total := c.resultBytes
	for _, field := range e.Fields {
		total += len(field)
	}
	most := maxResults
	if e.Kind == Main {
		most++
	}
	if total > api.MaxCodeResults || len(c.result.Results) >= most {
		c.result.Truncated = true
	} else if c.grow(memoryFor(e.Fields...) + (1+len(e.Fields))*fieldOverhead) {
		c.resultBytes = total
		c.result.Results = append(c.result.Results, api.CodeOutput{Data: e.Formats(), Main: e.Kind == Main})
	}
}

// keepEnd appends to a stream, and drops its first characters if it becomes too long. It then sets truncated.
func (c *collector) keepEnd(stream []byte, text string, truncated *bool) []byte {
	if len(text) > api.MaxCodeOutput || !c.grow(memoryFor(text)) { // the interpreter sends much smaller pieces
		c.result.Truncated, *truncated = true, true
		return stream
	}
	stream = append(stream, text...)
	cut := len(stream) - api.MaxCodeOutput
	if cut <= 0 {
		return stream
	}
	for !utf8.RuneStart(stream[cut]) {
		cut++
	}
	c.grow(-memoryFor(string(stream[:cut])))
	c.result.Truncated, *truncated = true, true
	return stream[cut:]
}
