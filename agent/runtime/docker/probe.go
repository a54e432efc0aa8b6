package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// probeInterval is the pause between probes.
const probeInterval = 5 * time.Second

// Prober finds out whether containers can start at all, and whether they can in gVisor. A probe
// starts a warm container of an empty image without network, and removes it again. Until a
// start has failed, the Prober assumes that the engine works. It is safe for concurrent use.
type Prober struct {
	engine       *Engine
	life         *container.Lifetime
	startWarm    func(context.Context, runtime.WarmSpec) (runtime.WarmContainer, error)
	releaseImage func(ctx context.Context, id string)
	gvisor       FeatureProbe

	mu      sync.Mutex
	running bool
	failed  error // the result of the last probe; nil: containers start
}

// NewProber makes a Prober whose probes end with life. It calls releaseImage before it removes
// the empty image, so that the caller can remove what else it has made of that image.
func NewProber(engine *Engine, life *container.Lifetime,
	startWarm func(context.Context, runtime.WarmSpec) (runtime.WarmContainer, error),
	releaseImage func(ctx context.Context, id string)) *Prober {
	return &Prober{engine: engine, life: life, startWarm: startWarm, releaseImage: releaseImage}
}

// Verdict returns why no container starts and what to do about it, or nil if containers start.
func (p *Prober) Verdict() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed != nil {
		return fmt.Errorf("no container can be started: %s", RemedyFor(p.failed))
	}
	return nil
}

// begin reports whether the caller has to run a probe, as none is running.
func (p *Prober) begin() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := !p.running
	p.running = true
	return first
}

// end records the result of a probe and reports whether another one is needed.
func (p *Prober) end(err error) (again bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil || isEngineFault(err) {
		p.failed = err
	}
	p.running = p.failed != nil
	return p.running
}

// StartFailed runs probes in the background if the error of a failed start may be the engine's
// fault. If the first one fails too, they go on until one succeeds.
func (p *Prober) StartFailed(err error) {
	if !isEngineFault(err) || p.life.Err() != nil || !p.begin() {
		return
	}
	p.life.Go(func() {
		for level := slog.LevelWarn; ; level = slog.LevelDebug {
			err := p.tryStart(p.life, "")
			if err != nil && p.life.Err() == nil {
				p.engine.log.Log(p.life, level, "no container can be started", "err", err)
			}
			if !p.end(err) || wait.Sleep(p.life, probeInterval) != nil {
				return
			}
		}
	})
}

// tryStart starts a container and removes it. It uses an image of its own, because a
// task's image may be the reason why its container does not start.
func (p *Prober) tryStart(ctx context.Context, in task.Isolation) error {
	return p.WithEmptyImage(ctx, func(s task.Shape) error {
		s.Isolation = in
		return p.StartAndRemove(ctx, s)
	})
}

// StartAndRemove starts a warm container of that shape and removes it.
func (p *Prober) StartAndRemove(ctx context.Context, s task.Shape) error {
	c, err := p.startWarm(ctx, runtime.WarmSpec{Shape: s})
	if err != nil {
		return err
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), longCall)
	defer cancel()
	if left := c.Remove(undo); left != nil {
		p.engine.log.Warn("a container may be left behind", "image", s.Image, "err", left)
	}
	return nil
}

// WithEmptyImage calls do with a shape whose image exists only during that call.
func (p *Prober) WithEmptyImage(ctx context.Context, do func(task.Shape) error) error {
	id, err := p.engine.importEmpty(ctx, "")
	if err != nil {
		return fmt.Errorf("import an empty image: %w", err)
	}
	err = do(task.Shape{Image: id})
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), longCall)
	defer cancel()
	p.releaseImage(undo, id)
	if _, left := p.engine.client.ImageRemove(undo, id, image.RemoveOptions{}); left != nil && !errdefs.IsNotFound(left) {
		p.engine.log.Warn("an image may be left behind", "image", id, "err", left)
	}
	return err
}

// isEngineFault reports whether a failed start may be the engine's fault, and not that of
// the task or of a short absence of the engine.
func isEngineFault(err error) bool {
	if _, callers := errors.AsType[*runtime.Failure](err); callers {
		return false
	}
	var ended container.Ended
	return isRefusal(err) || errors.As(err, new(errStream)) || errors.As(err, new(container.Refused)) ||
		errors.Is(err, container.ErrSilentInit) || errors.As(err, &ended) && ended.Err == nil
}

// remedies are instructions for known errors that prevent all containers from starting.
var remedies = []struct{ text, remedy string }{
	// daemon.ensureDefaultAppArmorProfile in Engine 20.10 to 29
	{"AppArmor enabled on system but the docker-default profile could not be loaded",
		"AppArmor is on and Docker Engine can't load its profile, because the program apparmor_parser is missing: apt-get install apparmor"},
	// https://github.com/google/gvisor/issues/10704
	{"cannot run with network enabled in root network namespace",
		"the network of this gVisor does not work with this kernel: install a later gVisor, or run `runsc install -- --host-uds=open --overlay2=none --network=host && systemctl reload docker`"},
	{container.ErrSilentInit.Error(),
		"containers run, but can't reach the agent's socket: check whether SELinux or another policy forbids it (ausearch -m avc)"},
	// https://github.com/podman-container-tools/container-libs/issues/805
	{container.Ended{Code: initwire.ExitNoSignals}.Error(),
		"processes in containers may not send signals to each other, so no task could be stopped. AppArmor does this to containers of crun 1.14 and later: " +
			`set "default-runtime": "runc" in /etc/docker/daemon.json, or check the engine's seccomp profile`},
	{container.Ended{Code: initFault}.Error(),
		"ecs-init lacks capabilities, /proc or system calls in containers: check the engine's settings and its OCI runtime"},
}

// initFault is the exit code of ecs-init if the container lacks something that it needs.
const initFault = 70

// RemedyFor returns what to do about a failed start, or else the engine's message.
func RemedyFor(err error) string {
	text := engineText(err)
	for _, r := range remedies {
		if strings.Contains(err.Error(), r.text) {
			text = r.remedy
		}
	}
	return runtime.Reason(text)
}

// FeatureProbe tests whether an optional feature such as gVisor works, by starting a container
// with it. On a busy machine that can take longer than the caller waits, so it runs in the background.
// The zero value is ready to use.
type FeatureProbe struct {
	last atomic.Pointer[ProbeResult] // nil: there is no result yet

	mu   sync.Mutex
	done chan struct{} // closed at the end of the running probe; nil: none runs
}

// ProbeResult is the result of a FeatureProbe.
type ProbeResult struct {
	Err    error
	Urgent bool // the node takes no tasks, so a failed probe is repeated without a pause

	pause time.Duration
	ended time.Time
}

// longestProbePause limits the pause before a failed probe is repeated, which doubles from probeInterval on.
const longestProbePause = time.Minute

// Last returns the latest result, or nil.
func (t *FeatureProbe) Last() *ProbeResult { return t.last.Load() }

// Needed reports whether another probe has to run.
func (t *FeatureProbe) Needed() bool {
	last := t.last.Load()
	return last == nil || last.Err != nil && (last.Urgent || time.Since(last.ended) >= last.pause)
}

// Run calls try unless a probe is running already, and waits for the end of that probe or of ctx. try
// returns nil if it was interrupted before it had a result.
func (t *FeatureProbe) Run(ctx context.Context, life *container.Lifetime, try func(context.Context) *ProbeResult) {
	t.mu.Lock()
	if t.done == nil && life.Err() == nil {
		t.done = make(chan struct{})
		life.Go(func() {
			found := try(life)
			if before := t.Last(); found != nil && before != nil && before.Err != nil {
				found.ended, found.pause = time.Now(), min(max(2*before.pause, probeInterval), longestProbePause)
			}
			t.last.Store(found)
			t.mu.Lock()
			defer t.mu.Unlock()
			close(t.done)
			t.done = nil
		})
	}
	done := t.done
	t.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-life.Done():
	}
}
