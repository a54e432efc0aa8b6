package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/pack"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
)

// slowAfter is after which time run says that it is sending files.
const slowAfter = 3 * time.Second

// sending sends files to every attempt of a task.
type sending struct {
	files  *pack.Files
	next   chan int // the number of a later attempt; one slot
	failed error    // set before the sender ends
}

// withFiles sends files to the task while follow follows it.
func (s *session) withFiles(ctx context.Context, id string, files *pack.Files, follow func() error) error {
	if files == nil {
		return follow()
	}
	s.sending = &sending{files: files, next: make(chan int, 1)}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var sender sync.WaitGroup
	sender.Go(func() { s.sendFiles(ctx, id) })
	err := follow()
	stop()
	sender.Wait()
	if s.sending.failed != nil {
		return cli.Exit(cli.ExitService, s.sending.failed)
	}
	return err
}

// sendAndLeave sends files to a task that continues without this command.
func (s *session) sendAndLeave(ctx context.Context, id string, files *pack.Files) error {
	if err := sendOnce(ctx, s.Env, s.client, id, files); err != nil {
		s.cancel(ctx, id)
		return cli.Exit(cli.ExitService, err)
	}
	if s.asked.Load() {
		return cli.Exit(cli.ExitCancelled, nil)
	}
	// The task may have ended before it got the files, for example because there is no such image.
	task, err := s.client.Get(ctx, id)
	if err != nil {
		return s.lostSight(id, err)
	}
	if task.Finished() && !slices.ContainsFunc(task.Attempts, func(a api.Attempt) bool { return !a.Started.IsZero() }) && tasks.ExitStatus(task) != cli.ExitOK {
		return cli.Exit(cli.ExitService, errors.New(strings.Join(tasks.Verdict(task, ""), "\n")))
	}
	return nil
}

// attempted is called with the number of the current attempt.
func (s *session) attempted(number int) {
	if s.sending == nil || number < 2 {
		return
	}
	select {
	case s.sending.next <- number:
	default: // the sender is about to look
	}
}

// sendFiles sends the files to the first attempt, and to later ones until ctx ends. After an
// error it cancels the task.
func (s *session) sendFiles(ctx context.Context, id string) {
	for last := 1; ; {
		if err := sendOnce(ctx, s.Env, s.client, id, s.sending.files); err != nil {
			s.sending.failed = err
			s.cancel(ctx, id)
			return
		}
		for sent := last; last == sent; {
			select {
			case n := <-s.sending.next:
				last = max(last, n)
			case <-ctx.Done():
				return
			}
		}
	}
}

// sendOnce sends the files to the current attempt. If it does not wait for any, it has them, or
// the task has finished.
func sendOnce(ctx context.Context, e *cli.Env, client *api.Client, id string, files *pack.Files) error {
	slow := time.AfterFunc(slowAfter, func() { e.Say("sending %d files with %s to the task", files.Len(), cli.BytesText(files.Bytes)) })
	defer slow.Stop()
	err := client.SendFiles(ctx, id, files.Write)
	if err == nil || ctx.Err() != nil || errors.Is(err, &api.Problem{Code: api.CodeStale}) {
		return nil
	}
	return fmt.Errorf("the task was cancelled, because its files can't be sent: %w", err)
}
