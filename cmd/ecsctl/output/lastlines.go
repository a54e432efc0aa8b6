package output

import (
	"bytes"
	"context"
	"slices"

	"ecs/proto/api"
)

// AllLines is the number of lines that stands for all.
const AllLines = -1

// endOf returns the last n lines of text. The end of the last one may be missing.
func endOf(text []byte, n int) []byte {
	end := len(bytes.TrimSuffix(text, []byte("\n")))
	for ; n > 0 && end >= 0; n-- {
		end = bytes.LastIndexByte(text[:end], '\n')
	}
	return text[min(end+1, len(text)):]
}

// lastLinesAt returns the offset of the last n lines of a stream of which there are the beginning
// and, from the offset endsAt, the end. The lines may be on both sides of a gap.
func lastLinesAt(head, end []byte, endsAt int64, n int) int64 {
	if last := endOf(end, n); n == 0 || len(last) < len(end) {
		return endsAt + int64(len(end)-len(last))
	}
	text := slices.Concat(head[:min(int64(len(head)), endsAt)], end)
	return int64(len(text) - len(endOf(text, n)))
}

// skipEarlierLines makes a printer begin with the last n lines of each stream of an unfinished task.
func skipEarlierLines(ctx context.Context, p *Printer, task *api.Task, n int) error {
	if n < 0 {
		return nil
	}
	p.Attempt = len(task.Attempts)
	for stream := range p.To {
		text, err := p.Written(ctx, task, stream)
		if err != nil {
			return err
		}
		p.Shown[stream] = int64(len(text) - len(endOf(text, n)))
	}
	return nil
}
