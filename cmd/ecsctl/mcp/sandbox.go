package mcp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/hint"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// placeWithin is how long a container waits for capacity. One that was just closed frees its own in that time.
const placeWithin = 3 * time.Second

var errStarting = errors.New("the container is still starting, because its image is being pulled or the cluster is finding capacity for it")

// sandbox is an open container. Its times are by this machine's clock.
type sandbox struct {
	*api.Sandbox
	client   *api.Client
	idle     time.Duration
	latest   time.Time                // beyond which the cluster does not move the deadline
	task     atomic.Pointer[api.Task] // as the last call has found it
	used     atomic.Int64             // the attempt that got the last command
	toldOf   atomic.Int64             // the time of the last rollback that the assistant knows of, in Unix nanoseconds
	refusals refusalNews
	warning  string // the api.Task.Warning of its submission

	mu       sync.Mutex
	deadline time.Time // zero until it has been moved
}

// submit asks for a container with Docker's capabilities, as far as the key's quotas permit them.
func submit(ctx context.Context, client *api.Client, r api.TaskRequest, idle time.Duration) (*sandbox, error) {
	submitted := time.Now()
	r.Idle, r.Capabilities = true, api.CapabilitiesDocker
	r.Timeouts.Queue = api.Duration(10 * time.Minute) // enough for a new machine
	t, err := client.Submit(ctx, r, api.SubmitOptions{})
	if permitted, limited := permittedCapabilities(err); limited {
		r.Capabilities, r.CapAdd = "", permitted
		t, err = client.Submit(ctx, r, api.SubmitOptions{})
	}
	if err != nil {
		return nil, err
	}
	return newSandbox(client, t, submitted, idle), nil
}

func newSandbox(client *api.Client, t *api.Task, submitted time.Time, idle time.Duration) *sandbox {
	b := &sandbox{Sandbox: client.Sandbox(t.ID), client: client, idle: idle, latest: submitted.Add(time.Duration(t.Spec.Timeouts.Run) - cleanUpWithin)}
	b.warning = t.Warning
	b.task.Store(t)
	return b
}

// permittedCapabilities returns those of Docker's capabilities that a refusal lists as permitted. A key
// has no other way to learn its quota.
func permittedCapabilities(err error) (permitted []string, limited bool) {
	refusal, ok := errors.AsType[*api.Problem](err)
	if !ok {
		return nil, false
	}
	for _, fault := range refusal.Errors {
		if fault.Pointer == "/capabilities" {
			_, list, _ := strings.Cut(fault.Detail, ", only ")
			words := strings.Fields(strings.ReplaceAll(list, ",", " "))
			return slices.DeleteFunc(task.DockerCaps(), func(name string) bool { return !slices.Contains(words, name) }), true
		}
	}
	return nil, false
}

func (b *sandbox) started() bool { return b.task.Load().State == api.StateRunning }

// refresh updates the task. It fails if the sandbox has ended or is paused, and once after a rollback.
func (b *sandbox) refresh(ctx context.Context) error {
	known := b.task.Load()
	t, err := b.client.Get(ctx, b.ID())
	if err != nil {
		return err
	}
	if t.Finished() {
		return &api.Problem{Code: api.CodeNotRunning, Title: "the container has ended as " + t.Outcome, Detail: hint.WithoutFields(t.Reason)}
	}
	if err := b.tellRollback(ctx, t); err != nil {
		return err
	}
	if t.Paused != nil {
		return &api.Problem{Code: api.CodePaused, Title: "the sandbox is paused, and its processes have ended", Detail: t.Paused.Reason}
	}
	if b.task.CompareAndSwap(known, t) && t.LastAttempt() != known.LastAttempt() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.deadline = time.Time{} // a resume sets another one
	}
	return nil
}

// poll refreshes the task until done accepts it.
func (b *sandbox) poll(ctx context.Context, done func(*api.Task) bool) error {
	for backoff := (wait.Backoff{First: 10 * time.Millisecond, Longest: 250 * time.Millisecond}); !done(b.task.Load()); {
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
		if err := b.refresh(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitNode waits a short time for a node to take the container, or says why none does. A container for
// which capacity is expected stays in the queue, because a cluster adds machines only for tasks that wait.
func (b *sandbox) awaitNode(ctx context.Context) error {
	due := time.Now().Add(placeWithin)
	err := b.poll(ctx, func(t *api.Task) bool {
		return t.State != api.StatePending || t.WaitingBecause != "" && time.Now().After(due)
	})
	switch t := b.task.Load(); {
	case t.State != api.StatePending, t.WaitingBecause == "", err != nil && !errors.Is(err, context.DeadlineExceeded):
		return err
	case !t.RoomExpected:
		return fmt.Errorf("the cluster has no capacity for another container now: %s; close a sandbox, or try again later", t.WaitingBecause)
	}
	return nil
}

// refreshWithin is how long a call into a sandbox waits for news of its task.
const refreshWithin = 2 * time.Second

// prepare waits for the container's start, and makes it live for at least need and then for the idle time.
func (b *sandbox) prepare(ctx context.Context, need time.Duration) error {
	// This finds a pause or a move. It needs a leader, and calls into a running sandbox must work without one.
	soon, cancel := context.WithTimeout(ctx, refreshWithin)
	defer cancel()
	if err := b.refresh(soon); err != nil && soon.Err() == nil && !isOutage(err) {
		return err
	}
	err := b.poll(ctx, func(t *api.Task) bool { return t.State == api.StateRunning })
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w; call again", errStarting)
	}
	b.extend(ctx, need)
	return err
}

// end ends the sandbox, unless it is paused or its user has ever paused it. The note says why it was kept.
func (b *sandbox) end(ctx context.Context) (note string, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpWithin)
	defer cancel()
	t, err := b.client.CleanUp(ctx, b.ID(), api.KeepResumed)
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("the sandbox %s continues until its deadline, because it could not be closed: %w", b.ID(), err)
	}
	return keptNote(t), nil
}

// keptNote says why a sandbox has not ended after a clean-up, or returns "" if it has.
func keptNote(t *api.Task) string {
	switch {
	case t.Finished() || t.Stopping != "":
		return ""
	case t.Paused != nil:
		return fmt.Sprintf("the sandbox %s was paused, so it keeps its files until it expires "+
			"or the user runs `ecsctl kill %[1]s`", t.ID)
	}
	return fmt.Sprintf("the sandbox %s was not ended, because a pause keeps its files, but it is not paused yet; "+
		"`ecsctl pause %[1]s` waits for the pause or says why it fails, and `ecsctl kill %[1]s` deletes the files", t.ID)
}

// extend moves the deadline so that the sandbox lives at least for the duration need and then for the idle timeout,
// as far as the key's quota allows.
// Each move is an entry in the cluster's log, so it adds a tenth of idle, which saves the next ones.
// A failure is left to the call that follows: that either works anyway, or says what is wrong.
func (b *sandbox) extend(ctx context.Context, need time.Duration) {
	if !b.started() { // its first deadline leaves time for its image
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now, idle := time.Now(), b.idle
	in := min(need+idle+idle/10, b.latest.Sub(now))
	if in <= 0 || b.deadline.Sub(now) >= min(need+idle, in) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cleanUpWithin)
	defer cancel()
	if _, err := b.SetDeadline(ctx, in); err == nil {
		b.deadline = now.Add(in)
	}
}
