package statuspage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/wait"
	"ecs/ops/statuspage/cachet"
	"ecs/ops/statuspage/pingdom"
	"ecs/ops/statuspage/rest"
	"ecs/proto/api"
)

const (
	// KeptFor is how long either service may be out of reach without a lost point. The
	// points that the cluster itself has measured are lost if the leader changes meanwhile.
	KeptFor = 24 * time.Hour
	// copyEvery is the time between copies of results. With the status each minute that is
	// about 60,000 requests to Pingdom in 30 days; its documentation shows a limit of 72,000.
	copyEvery = 10 * time.Minute
)

// Runner keeps the status page up to date while its control node leads the cluster. It runs
// on each control node. Everything that it must know about an earlier leader is on the status
// page itself, so it needs no file.
type Runner struct {
	settings *Settings
	checks   *pingdom.Client
	page     *cachet.Client
	node     *node

	inside insideTimes
	faults faults

	// These are used by the goroutine of publish only.
	shown    map[string]string // by component: the check's status that the page shows
	nextCopy time.Time
	resume   time.Time // a service asked for no request before
}

// NewRunner returns a runner that reports faults to say. local is a client of the control
// node on this machine only. A nil transport is Go's default.
func NewRunner(s *Settings, local *api.Client, transport http.RoundTripper, say func(string)) (*Runner, error) {
	r := &Runner{settings: s, node: &node{local, s.Service.Image}, faults: faults{say: say}}
	var err error
	if r.checks, err = s.pingdom(0, transport); err != nil {
		return nil, err
	}
	if r.page, err = s.cachet(0, transport); err != nil {
		return nil, err
	}
	return r, required(map[string]string{"service.image": s.Service.Image})
}

// Run runs until ctx ends, and returns nil.
func (r *Runner) Run(ctx context.Context) error {
	var g errgroup.Group
	// The cluster is also measured while Pingdom or Cachet is slow.
	g.Go(func() error { eachMinute(ctx, r.measure); return nil })
	g.Go(func() error { eachMinute(ctx, r.publish); return nil })
	return g.Wait()
}

func eachMinute(ctx context.Context, do func(context.Context)) {
	ticker := time.NewTicker(time.Minute)
	defer ticker.Stop()
	for {
		do(ctx)
		if wait.Signal(ctx, ticker.C) != nil {
			return
		}
	}
}

// measure runs a task if this node leads.
func (r *Runner) measure(ctx context.Context) {
	leads, err := r.node.leads(ctx)
	if err != nil || !leads {
		return // publish reports the error
	}
	at := time.Now()
	took, err := r.node.runTask(ctx)
	r.faults.note(ctx, "test task", err)
	if err == nil {
		r.inside.add(point{at.Truncate(time.Minute), took})
	}
}

// publish updates the status page if this node leads.
func (r *Runner) publish(ctx context.Context) {
	leads, err := r.node.leads(ctx)
	r.faults.note(ctx, "control node", err)
	if err != nil {
		return
	}
	if !leads {
		r.shown, r.nextCopy = nil, time.Time{} // the next leader changes what this one has shown
		return
	}
	now := time.Now()
	if now.Before(r.resume) {
		return
	}
	checks, unknown := r.checks.Checks(ctx)
	r.note(ctx, "checks", unknown)
	if unknown == nil {
		r.note(ctx, "components", r.showStatus(ctx, checks))
	}
	if time.Now().Before(r.resume) {
		return
	}
	// The cluster's own times are copied each minute, because they would be lost with this node.
	r.note(ctx, "metrics", r.copyPoints(ctx, []feed{r.insideFeed()}, now))
	if unknown != nil || now.Before(r.nextCopy) || time.Now().Before(r.resume) {
		return
	}
	// A copy that fails is not repeated sooner: a lasting fault would exceed Pingdom's limit.
	r.nextCopy = now.Add(copyEvery)
	r.note(ctx, "response times", r.copyPoints(ctx, r.checkFeeds(checks, now), now))
}

// note reports a fault, and has publish respect the pause that the service asked for.
func (r *Runner) note(ctx context.Context, about string, err error) {
	r.faults.note(ctx, about, err)
	if e, ok := errors.AsType[*rest.Error](err); ok && e.After > 0 {
		r.resume = time.Now().Add(e.After)
	}
}

// reminder is how often a lasting fault is reported.
const reminder = time.Hour

// faults reports each fault when it begins, then each hour, and when it has ended.
type faults struct {
	say func(string)
	mu  sync.Mutex
	all map[string]*fault
}

type fault struct{ since, reported time.Time }

func (f *faults) note(ctx context.Context, about string, err error) {
	if ctx.Err() != nil {
		return // the end of the program is no fault
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	now, old := time.Now(), f.all[about]
	switch {
	case err == nil && old != nil:
		delete(f.all, about)
		f.say(fmt.Sprintf("%s: works again after %s", about, now.Sub(old.since).Round(time.Second)))
	case err != nil && old == nil:
		if f.all == nil {
			f.all = make(map[string]*fault)
		}
		f.all[about] = &fault{now, now}
		f.say(fmt.Sprintf("%s: %v", about, err))
	case err != nil && now.Sub(old.reported) >= reminder:
		old.reported = now
		f.say(fmt.Sprintf("%s: for %s now: %v", about, now.Sub(old.since).Round(time.Minute), err))
	}
}

// taskLimit is how long the cluster's own test task may take in all, so that such tasks do
// not pile up in a cluster without free nodes.
const taskLimit = 50 * time.Second

// node is the control node on this machine.
type node struct {
	client *api.Client
	image  string
}

// leads reports whether the node leads its cluster.
func (n *node) leads(ctx context.Context) (bool, error) {
	c, err := n.client.Cluster(ctx)
	if err != nil {
		return false, fmt.Errorf("ask the control node whether it leads: %w", err)
	}
	return c.Node != "" && c.Node == c.Leader, nil
}

// runTask returns how long a task that does nothing takes.
func (n *node) runTask(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	t, err := n.client.Submit(ctx, api.TaskRequest{Image: n.image, Command: testCommand,
		Timeouts: api.Timeouts{Total: api.Duration(taskLimit)}}, api.SubmitOptions{Wait: taskLimit})
	if err != nil {
		return 0, fmt.Errorf("run a test task: %w", err)
	}
	if t.Outcome != api.OutcomeExited || t.ExitCode == nil || *t.ExitCode != 0 {
		return 0, fmt.Errorf("the test task %s with the image %s did not succeed: state %s, outcome %s", t.ID, n.image, t.State, t.Outcome)
	}
	return time.Since(began), nil
}
