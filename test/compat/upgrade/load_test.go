//go:build full

package upgrade

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/images"
)

const (
	workers = 2
	// answerWithin is how long a request may take, including repetitions. A task on a
	// node that was stopped runs again once its lease is over.
	answerWithin = 90 * time.Second
	image        = images.Demo
	waitAtOnce   = 5 * time.Second
)

// load submits tasks like callers that repeat a request with its idempotency key at any
// control node until they have the result.
type load struct {
	c     *cluster
	stop  context.CancelFunc
	ended sync.WaitGroup

	mu      sync.Mutex
	results map[string]*api.Task // by id
	repeats int
	errs    []error
}

func (c *cluster) startLoad(ctx context.Context) *load {
	ctx, stop := context.WithCancel(ctx)
	l := &load{c: c, stop: stop, results: make(map[string]*api.Task)}
	for worker := range workers {
		l.ended.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				// The end of the load does not interrupt requests: each must be answered.
				if err := l.request(context.WithoutCancel(ctx), fmt.Sprintf("load-%d-%d", worker, n), n%4 == 3); err != nil {
					l.mu.Lock()
					l.errs = append(l.errs, err)
					l.mu.Unlock()
				}
				pause(ctx, 300*time.Millisecond)
			}
		})
	}
	return l
}

// finish ends the load and returns its errors.
func (l *load) finish() error {
	l.stop()
	l.ended.Wait()
	return errors.Join(l.errs...)
}

func (l *load) so(far func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	far()
}

// request submits one task and waits for its result. A long one takes longer than the
// restart of a node.
func (l *load) request(ctx context.Context, key string, long bool) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	script := "echo " + key
	if long {
		script = "sleep 6; " + script
	}
	r := api.TaskRequest{Image: image, Command: []string{"sh", "-c", script}}
	accepted, last := "", error(nil)
	for ctx.Err() == nil {
		controls := l.c.controls()
		t, err := submit(ctx, controls[rand.IntN(len(controls))], key, r)
		if err != nil {
			var p *api.Problem
			if errors.As(err, &p) && p.Status < http.StatusInternalServerError && p.Status != http.StatusTooManyRequests {
				return fmt.Errorf("request %s: %w", key, err) // repeating it does not help
			}
			last = err
			l.so(func() { l.repeats++ })
			pause(ctx, 100*time.Millisecond)
			continue
		}
		if accepted != "" && accepted != t.ID {
			return fmt.Errorf("request %s created two tasks, %s and %s", key, accepted, t.ID)
		}
		accepted = t.ID
		if t.Finished() {
			l.so(func() { l.results[t.ID] = t })
			return checkResult(key, t)
		}
	}
	return fmt.Errorf("request %s has no result within %s (task %q): %w", key, answerWithin, accepted, last)
}

func submit(ctx context.Context, n *node, key string, r api.TaskRequest) (*api.Task, error) {
	ctx, cancel := context.WithTimeout(ctx, waitAtOnce+10*time.Second)
	defer cancel()
	return n.client.Submit(ctx, r, api.SubmitOptions{Key: key, Wait: waitAtOnce})
}

func checkResult(key string, t *api.Task) error {
	// The output itself may be on an agent that is restarting.
	sum := sha256.Sum256([]byte(key + "\n"))
	if t.ExitCode == nil || *t.ExitCode != 0 || t.Stdout == nil || t.Stdout.SHA256 != hex.EncodeToString(sum[:]) {
		return fmt.Errorf("request %s: task %s ended as %s (%s) with output %+v", key, t.ID, t.Outcome, t.Reason, t.Stdout)
	}
	return nil
}

// kept checks that every control node has all tasks whose results the callers received.
func (l *load) kept(ctx context.Context, t *testing.T) {
	t.Helper()
	var results map[string]*api.Task
	l.so(func() { results = maps.Clone(l.results) })
	if len(results) == 0 {
		t.Error("no task has finished")
	}
	for _, n := range l.c.controls() {
		for _, id := range slices.Sorted(maps.Keys(results)) {
			want := results[id]
			got, err := n.client.Get(ctx, id)
			if err != nil {
				t.Errorf("%s, version %s, has lost task %s: %v", n.Name, n.runs.version, id, err)
			} else if got.Outcome != want.Outcome || !got.FinishedAt.Equal(want.FinishedAt) || len(got.Attempts) != len(want.Attempts) {
				t.Errorf("%s, version %s, has another result of task %s: %+v, want %+v", n.Name, n.runs.version, id, got, want)
			}
		}
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
