package gce

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/api/compute/v1"
)

const (
	// timeout is how long a request is repeated that may succeed later. The removal of a
	// network waits for the instances in it, and a new account is known everywhere only
	// after a minute or more.
	timeout = 5 * time.Minute
	// Between two attempts is a pause from firstPause to lastPause.
	firstPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
)

// request repeats a request while it fails with an error that passes. what describes it
// in errors.
func (m *Manager) request(ctx context.Context, what string, send func() error) error {
	return m.repeat(ctx, what, passing, send)
}

// shared is request for the change of a policy that others may change at the same time,
// and whose new members may not be known everywhere yet.
func (m *Manager) shared(ctx context.Context, what string, send func() error) error {
	return m.repeat(ctx, what, func(err error) bool {
		return passing(err) || taken(err) || strings.Contains(err.Error(), "does not exist")
	}, send)
}

func (m *Manager) repeat(ctx context.Context, what string, passes func(error) bool, send func() error) error {
	end, told := time.Now().Add(timeout), false
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		err := send()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err = m.explain(what, err); !passes(err) || time.Now().After(end) {
			return err
		}
		if pause == lastPause && !told {
			m.say("%v; trying again for up to %s", err, timeout)
			told = true
		}
		if err := sleep(ctx, pause/2+rand.N(pause)); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// change sends a request that starts an operation, and waits until the operation has
// ended. It repeats both if the error may pass. Each repetition of one request has the
// same id, so that Google carries it out once.
func (m *Manager) change(ctx context.Context, what string, send func(id string) (*compute.Operation, error)) error {
	end := time.Now().Add(timeout)
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		id := uuid.NewString()
		var op *compute.Operation
		err := m.request(ctx, what, func() (err error) { op, err = send(id); return err })
		if err != nil {
			return err
		}
		if err = m.finished(ctx, what, op); err == nil || !passing(err) || time.Now().After(end) {
			return err
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// finished waits until an operation has ended, and returns its error.
func (m *Manager) finished(ctx context.Context, what string, op *compute.Operation) error {
	for op.Status != "DONE" {
		next := op
		err := m.request(ctx, what, func() (err error) { // an answer comes after 2 minutes at the latest
			switch {
			case op.Zone != "":
				next, err = m.Compute.ZoneOperations.Wait(m.d.Project, last(op.Zone), op.Name).Context(ctx).Do()
			case op.Region != "":
				next, err = m.Compute.RegionOperations.Wait(m.d.Project, last(op.Region), op.Name).Context(ctx).Do()
			default:
				next, err = m.Compute.GlobalOperations.Wait(m.d.Project, op.Name).Context(ctx).Do()
			}
			return err
		})
		if err != nil {
			return err
		}
		op = next
	}
	return m.explainOperation(what, op)
}

// last returns the last part of a URL: the name of the resource.
func last(url string) string { return url[strings.LastIndexByte(url, '/')+1:] }
