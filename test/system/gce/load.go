package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"ecs/proto/api"
	"ecs/test/images"
)

const (
	callers = 3 // of each kind
	pause   = 200 * time.Millisecond
	// answerWithin is how long a task may take on a host that is busy with other things.
	answerWithin = 5 * time.Minute
)

// load has callers at the cluster's public address. One kind runs one task after the other with
// the Go client; the other sends single requests, each over a new connection, and never
// repeats one.
type load struct {
	client *api.Client
	plain  *http.Client
	url    string
	stop   context.CancelFunc
	ended  sync.WaitGroup

	mu              sync.Mutex
	tasks, requests int
	errs            []error
}

// exported returns a variable that `ecsctl dep create` has printed to export.
func (s *stage) exported(name string) string {
	for _, one := range s.env {
		if value, is := strings.CutPrefix(one, name+"="); is {
			return value
		}
	}
	return ""
}

// connect returns a client of the cluster, which the caller closes, and the authority that it trusts.
func (s *stage) connect() (*api.Client, *x509.CertPool, error) {
	text, err := os.ReadFile(s.exported("ECS_CA_CERT"))
	if err != nil {
		return nil, nil, fmt.Errorf("read the cluster's authority: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	client, err := api.New([]string{s.exported("ECS_ENDPOINT")}, s.exported("ECS_KEY"), s.exported("ECS_SECRET"), api.WithRoots(roots))
	return client, roots, err
}

// startLoad begins the load, which finish ends.
func (s *stage) startLoad(ctx context.Context) (*load, error) {
	client, roots, err := s.connect()
	if err != nil {
		return nil, err
	}
	l := &load{client: client, url: s.exported("ECS_ENDPOINT")}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig.RootCAs = roots
	transport.DisableKeepAlives = true
	l.plain = &http.Client{Transport: transport, Timeout: 20 * time.Second}
	ctx, l.stop = context.WithCancel(ctx)
	for range callers {
		l.ended.Go(func() { l.repeat(ctx, &l.tasks, l.task) })
		l.ended.Go(func() {
			l.repeat(ctx, &l.requests, func(ctx context.Context) error {
				return l.request(ctx, s.exported("ECS_KEY"), s.exported("ECS_SECRET"))
			})
		})
	}
	return l, nil
}

// repeat calls do until the load ends, which does not interrupt a call.
func (l *load) repeat(ctx context.Context, count *int, do func(context.Context) error) {
	for ctx.Err() == nil {
		began := time.Now()
		err := do(context.WithoutCancel(ctx))
		l.mu.Lock()
		*count++
		if err != nil {
			l.errs = append(l.errs, fmt.Errorf("begun at %s, failed after %s: %w", began.Format(time.TimeOnly), time.Since(began).Round(time.Millisecond), err))
		}
		l.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// task runs one, and wants its own output.
func (l *load) task(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	word := rand.Text()
	t, err := l.client.Submit(ctx, api.TaskRequest{Image: images.Busybox, Command: []string{"sh", "-c", "sleep 1; echo " + word},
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
	l.stop()
	l.ended.Wait()
	l.client.Close()
	const shown = 20
	failed := len(l.errs)
	if failed > shown {
		l.errs = append(l.errs[:shown], fmt.Errorf("and %d more", failed-shown))
	}
	if l.tasks == 0 || l.requests == 0 {
		l.errs = append(l.errs, errors.New("the load has done nothing"))
	}
	return fmt.Sprintf("%d tasks and %d requests, %d failed", l.tasks, l.requests, failed), errors.Join(l.errs...)
}
