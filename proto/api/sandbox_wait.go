package api

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	noticeAfter   = time.Second
	noticeEvery   = 10 * time.Second
	progressEvery = time.Second
)

// WithWaitNotice has notice called when OpenSandbox or a call of a Sandbox has waited for a second because
// the task has no node, as in a full cluster, and again when the reason changes. The call goes on waiting
// until its context or the task's Timeouts.Queue ends. notice runs in another goroutine, during the call.
func WithWaitNotice(notice func(task, because string)) Option {
	return func(c *Client) { c.waitNotice = notice }
}

// WithImageProgress has show called every second while OpenSandbox or a call of a Sandbox waits for the download of the
// task's image, and with nil when that wait is over. show runs in another goroutine, during the call.
func WithImageProgress(show func(task string, p *ImageProgress)) Option {
	return func(c *Client) { c.showImage = show }
}

// onceStarted repeats a call for as long as the task waits for a node or for its image.
func (s *Sandbox) onceStarted(ctx context.Context, try func() error) error {
	defer s.client.WatchStart(ctx, s.id)()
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

// WatchStart calls the functions of WithWaitNotice and WithImageProgress for a task until it has started. It is for callers
// who wait in another way, such as with Wait. They must call stop, which returns after the last of those calls.
func (c *Client) WatchStart(ctx context.Context, id string) (stop func()) {
	if c.waitNotice == nil && c.showImage == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var explaining sync.WaitGroup
	explaining.Go(func() { c.explainWait(ctx, id) })
	return func() {
		cancel()
		explaining.Wait()
	}
}

// explainWait passes on each new reason until the task has a node, and then the progress of its image.
func (c *Client) explainWait(ctx context.Context, id string) {
	shown := false
	show := func(p *ImageProgress) {
		if shown || p != nil {
			c.showImage(id, p)
		}
		shown = p != nil
	}
	defer show(nil)
	for pause, said := noticeAfter, ""; sleep(ctx, pause) == nil; {
		switch t, err := c.Get(ctx, id); {
		case err == nil && t.State == StateAssigned && c.showImage != nil:
			pause = progressEvery
			show(t.ImageProgress)
		case err == nil && t.Status() == StatePending:
			pause = noticeEvery
			show(nil)
			if c.waitNotice != nil && t.WaitingBecause != "" && t.WaitingBecause != said {
				said = t.WaitingBecause
				c.waitNotice(id, said)
			}
		default:
			return
		}
	}
}
