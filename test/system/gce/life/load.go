package life

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"ecs/proto/api"
)

const (
	callers = 3 // of each kind
	pause   = 200 * time.Millisecond
	// answerWithin is how long a task may take on a host that is busy with other things.
	answerWithin = 5 * time.Minute
)

// load has callers at the cluster's address. One kind runs one task after the other with
// the Go client; the other sends single requests, each over a new connection, and never
// repeats one.
type load struct {
	client *api.Client
	plain  *http.Client
	url    string
	image  string
	stop   chan struct{}
	ended  sync.WaitGroup

	mu              sync.Mutex
	tasks, requests int
	errs            []error
}

// UnderLoad does something while callers use the cluster, none of whom may notice.
func (c *Cluster) UnderLoad(ctx context.Context, do func() error) error {
	l, err := c.startLoad(ctx)
	if err != nil {
		return err
	}
	err = guarded(do)
	said, failed := l.finish()
	c.Say("Meanwhile: %s", said)
	return errors.Join(err, failed)
}

// startLoad begins the load, which finish ends.
func (c *Cluster) startLoad(ctx context.Context) (*load, error) {
	roots, err := c.roots()
	if err != nil {
		return nil, err
	}
	client, err := c.Connect()
	if err != nil {
		return nil, err
	}
	l := &load{client: client, url: c.exported("ECS_ENDPOINT"), image: c.options.Image, stop: make(chan struct{})}
	trust := &tls.Config{RootCAs: roots}
	transport := &http.Transport{TLSClientConfig: trust, ForceAttemptHTTP2: true, DisableKeepAlives: true}
	l.plain = &http.Client{Transport: transport, Timeout: 20 * time.Second}
	key, secret := c.exported("ECS_KEY"), c.exported("ECS_SECRET")
	for range callers {
		l.ended.Go(func() { l.repeat(ctx, &l.tasks, l.task) })
		l.ended.Go(func() {
			l.repeat(ctx, &l.requests, func(ctx context.Context) error { return l.request(ctx, key, secret) })
		})
	}
	return l, nil
}

// repeat calls do until the load ends, which does not interrupt a call.
func (l *load) repeat(ctx context.Context, count *int, do func(context.Context) error) {
	for {
		began := time.Now()
		err := guarded(func() error { return do(ctx) })
		l.mu.Lock()
		*count++
		if err != nil {
			took := time.Since(began).Round(time.Millisecond)
			l.errs = append(l.errs, fmt.Errorf("begun at %s, failed after %s: %w", began.Format(time.TimeOnly), took, err))
		}
		l.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-l.stop:
			return
		case <-time.After(pause):
		}
	}
}

// task runs one, and wants its own output.
func (l *load) task(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	word := rand.Text()
	t, err := l.client.Submit(ctx, api.TaskRequest{Image: l.image, Command: []string{"sh", "-c", "sleep 1; echo " + word},
		Timeouts: api.Timeouts{Queue: api.Duration(answerWithin)}}, api.SubmitOptions{Wait: 30 * time.Second})
	if err == nil && !t.Finished() {
		t, err = l.client.Wait(ctx, t.ID)
	}
	if err != nil {
		return fmt.Errorf("run a task: %w", err)
	}
	if t.ExitCode == nil || *t.ExitCode != 0 || t.Stdout.SHA256 != fmt.Sprintf("%x", sha256.Sum256([]byte(word+"\n"))) {
		return fmt.Errorf("task %s ended as %s: %s", t.ID, t.Outcome, t.Reason)
	}
	return nil
}

// request reads the list of tasks once.
func (l *load) request(ctx context.Context, key, secret string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, l.url+"/v2/tasks?limit=1", nil)
	if err != nil {
		return err
	}
	r.SetBasicAuth(key, secret)
	resp, err := l.plain.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET /v2/tasks: got %s %s, %w", resp.Status, text, err)
	}
	return nil
}

// finish ends the load, and gives what was done and all that went wrong.
func (l *load) finish() (string, error) {
	close(l.stop)
	l.ended.Wait()
	l.client.Close()
	const shown = 20
	failed := len(l.errs)
	if failed > shown {
		l.errs = append(l.errs[:shown], fmt.Errorf("and %d more", failed-shown))
	}
	return fmt.Sprintf("%d tasks and %d requests, %d failed", l.tasks, l.requests, failed), errors.Join(l.errs...)
}
