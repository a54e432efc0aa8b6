package main

import (
	"bytes"
	"context"
	"io"

	"ecs/proto/api"
)

// allLines is the number of lines that stands for all.
const allLines = -1

// endOf returns the last n lines of text. The end of the last one may be missing.
func endOf(text []byte, n int) []byte {
	end := len(bytes.TrimSuffix(text, []byte("\n")))
	for ; n > 0 && end >= 0; n-- {
		end = bytes.LastIndexByte(text[:end], '\n')
	}
	return text[min(end+1, len(text)):]
}

// storedOutput returns what is kept of a stream, at most 64 MiB. After an error it returns what
// has arrived.
func storedOutput(ctx context.Context, p *printer, id, stream string) ([]byte, error) {
	r, err := p.client.Output(ctx, id, stream, api.OutputOptions{Patience: p.patience})
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// skipEarlierLines makes a printer begin with the last n lines of each stream.
func skipEarlierLines(ctx context.Context, p *printer, task *api.Task, n int) (err error) {
	if n < 0 {
		return nil
	}
	p.attempt = len(task.Attempts)
	for stream := range p.to {
		if p.shown[stream], err = lastLinesAt(ctx, p, task, stream, n); err != nil {
			return err
		}
	}
	return nil
}

// lastLinesAt returns the offset of the last n lines of a stream. Of a truncated one, they may
// be on both sides of the gap.
func lastLinesAt(ctx context.Context, p *printer, task *api.Task, stream string, n int) (int64, error) {
	kept := streamOf(task, stream)
	if kept == nil { // the task has not finished
		text, err := storedOutput(ctx, p, task.ID, stream)
		return int64(len(text) - len(endOf(text, n))), err
	}
	end, err := kept.TailContent()
	if last := endOf(end, n); err != nil || n == 0 || len(last) < len(end) {
		return kept.Bytes - int64(len(last)), err
	}
	text, err := storedOutput(ctx, p, task.ID, stream)
	if err != nil {
		return 0, ctx.Err() // the printer shows what there is, and says what is missing
	}
	// Without the gap, if there is one, the two parts have the lines that will be printed.
	before := min(int64(len(text)), kept.Bytes-int64(len(end)))
	text = append(text[:before], end...)
	return int64(len(text) - len(endOf(text, n))), nil
}
