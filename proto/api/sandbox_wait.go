package api

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	noticeAfter = time.Second
	noticeEvery = 10 * time.Second
)

// WithWaitNotice has notice called when OpenSandbox or a call of a Sandbox has waited for a second because
// the task has no node, as in a full cluster, and again when the reason changes. The call goes on waiting
// until its context or the task's Timeouts.Queue ends. notice runs in another goroutine, during the call.
func WithWaitNotice(notice func(task, because string)) Option {
	return func(c *Client) { c.waitNotice = notice }
}

// onceStarted repeats a call for as long as the task waits for a node or for its image.
func (s *Sandbox) onceStarted(ctx context.Context, try func() error) error {
	if s.client.waitNotice != nil {
		var explaining sync.WaitGroup
		defer explaining.Wait()
		during, stop := context.WithCancel(ctx)
		defer stop()
		explaining.Go(func() { s.explainWait(during) })
	}
	for {
		err := try()
		if !errors.Is(err, &Problem{Code: CodeNotReady}) {
			return err
		}
		if ended := sleep(ctx, idleEvery); ended != nil {
			return errors.Join(ended, err)
		}
	}
}

// explainWait passes on each new reason until the task has a node.
func (s *Sandbox) explainWait(ctx context.Context) {
	for pause, said := noticeAfter, ""; sleep(ctx, pause) == nil; pause = noticeEvery {
		t, err := s.client.Get(ctx, s.id)
		if err != nil || t.State != StatePending {
			return
		}
		if t.WaitingBecause != "" && t.WaitingBecause != said {
			said = t.WaitingBecause
			s.client.waitNotice(s.id, said)
		}
	}
}
