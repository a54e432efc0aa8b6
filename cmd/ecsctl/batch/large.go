package batch

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/output"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

// mostCollected is the longest stream of an item that is read into memory. A longer one is in the object
// store, so it can stay there until it is printed. It is a variable for tests.
var mostCollected int64 = api.MaxInline

func isLarge(s *api.Stream) bool { return s != nil && s.Kept > mostCollected }

// withoutLarge removes the streams from a task that are too long for a line of JSON, and names them.
func withoutLarge(task *api.Task) (missing []string) {
	leaveOut := func(name string, s **api.Stream) {
		if isLarge(*s) {
			missing = append(missing, fmt.Sprintf("%s has %s, which is too much for --json; `ecsctl logs --stream %[1]s %[3]s` prints it", name, cli.BytesText((*s).Kept), task.ID))
			*s = nil
		}
	}
	leaveOut(api.Stdout, &task.Stdout)
	leaveOut(api.Stderr, &task.Stderr)
	return missing
}

// withoutData returns an item without the beginnings of its streams, so that many can wait in memory.
func (it *item) withoutData() *item {
	for _, s := range []*api.Stream{it.Stdout, it.Stderr} {
		if s != nil {
			s.Data, s.Encoding = "", ""
		}
	}
	return it
}

// printLarge prints an item with large output while that arrives.
func (s *session) printLarge(ctx context.Context, b *api.Batch, it *item) error {
	show := s.transfers()
	if s.screen.shared { // the output itself shows the progress
		show = progress.Hidden
	}
	stdout, stderr := s.screen.streams(s.how.tagOf(it))
	missing, err := output.Collect(ctx, s.client, taskOfResult(b, it.BatchResult), &passing{stdout, &it.stdout}, &passing{stderr, &it.stderr}, show)
	if err := cmp.Or(err, stdout.finish(nil), stderr.finish(nil)); err != nil {
		return err
	}
	it.missing = append(missing, it.missing...)
	s.report.add(it)
	return nil
}

// passing prints what is written to it, and keeps the end for the report.
type passing struct {
	to  io.Writer
	end *[]byte
}

// Write implements io.Writer.
func (w *passing) Write(p []byte) (int, error) {
	*w.end = endOf(append(*w.end, endOf(p)...))
	return w.to.Write(p)
}
