package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/task"
)

// probeInterval is the pause between trial starts.
const probeInterval = 5 * time.Second

// errSilentInit: the container runs, but its init did not connect.
var errSilentInit = fmt.Errorf("its init did not connect in %s", initTimeout)

// probe finds out whether the engine can start any container. After a failed start, it
// starts a container of an empty image without network. If that fails too, Probe returns
// an error until a trial succeeds. The zero value assumes that the engine works.
type probe struct {
	mu      sync.Mutex
	running bool
	failed  error // the result of the last trial; nil: containers start
}

// verdict returns why no container starts, or nil.
func (t *probe) verdict() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

// begin reports whether the caller has to run a trial, as none is running.
func (t *probe) begin() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := !t.running
	t.running = true
	return first
}

// end records the result of a trial and reports whether another one is needed.
func (t *probe) end(err error) (again bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil || isEngineFault(err) {
		t.failed = err
	}
	t.running = t.failed != nil
	return t.running
}

// startProbe starts trials if the error of a failed start may be the engine's fault.
func (r *Runtime) startProbe(err error) {
	if image, _ := r.direct.trying.Load().(string); image != "" {
		return // that trial goes on to the next OCI runtime
	}
	if !isEngineFault(err) || r.life.Err() != nil || !r.probe.begin() {
		return
	}
	r.tasks.Go(func() {
		for level := slog.LevelWarn; ; level = slog.LevelDebug {
			err := r.tryStart(r.life, "")
			if err != nil && r.life.Err() == nil {
				r.log.Log(r.life, level, "no container can be started", "err", err)
			}
			if !r.probe.end(err) || !sleep(r.life, probeInterval) {
				return
			}
		}
	})
}

// tryStart starts a container and removes it. It uses an image of its own, because a
// task's image may be the reason why its container does not start.
func (r *Runtime) tryStart(ctx context.Context, in task.Isolation) error {
	return r.withEmptyImage(ctx, func(s task.Shape) error {
		s.Isolation = in
		return r.startAndRemove(ctx, s)
	})
}

func (r *Runtime) startAndRemove(ctx context.Context, s task.Shape) error {
	c, err := r.StartWarm(ctx, runtime.WarmSpec{Shape: s})
	if err != nil {
		return err
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), longCall)
	defer cancel()
	if left := c.Remove(undo); left != nil {
		r.log.Warn("a container may be left behind", "image", s.Image, "err", left)
	}
	return nil
}

// withEmptyImage calls do with a shape whose image exists only meanwhile.
func (r *Runtime) withEmptyImage(ctx context.Context, do func(task.Shape) error) error {
	id, err := r.importEmpty(ctx)
	if err != nil {
		return fmt.Errorf("import an empty image: %w", err)
	}
	err = do(task.Shape{Image: id})
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), longCall)
	defer cancel()
	r.dropTemplatesOf(undo, id)
	if _, left := r.client.ImageRemove(undo, id, image.RemoveOptions{}); left != nil && !errdefs.IsNotFound(left) {
		r.log.Warn("an image may be left behind", "image", id, "err", left)
	}
	return err
}

// importEmpty creates an image without files and name and returns its id, which is the
// engine's last message. If the image is left behind, Cleanup finds it by its label.
func (r *Runtime) importEmpty(ctx context.Context) (id string, err error) {
	var files bytes.Buffer
	if err := tar.NewWriter(&files).Close(); err != nil {
		return "", err
	}
	err = r.call(ctx, "image_import", longCall, func(ctx context.Context) error {
		stream, err := r.client.ImageImport(ctx, image.ImportSource{Source: &files, SourceName: "-"}, "",
			image.ImportOptions{Changes: []string{fmt.Sprintf("LABEL %s=%q", labelCluster, r.cfg.Cluster)}})
		if err != nil {
			return err
		}
		defer stream.Close()
		return eachMessage(stream, func(m pullMessage) { id = m.Status })
	})
	return id, err
}

// isEngineFault reports whether a failed start may be the engine's fault, and not that of
// the task or of a short absence of the engine.
func isEngineFault(err error) bool {
	if _, callers := asFailure(err); callers {
		return false
	}
	var ended exitNote
	return isRefusal(err) || errors.As(err, new(errStream)) || errors.As(err, new(direct.Refused)) ||
		errors.Is(err, errSilentInit) || errors.As(err, &ended) && ended.err == nil
}

// remedies are instructions for known errors that prevent all containers from starting.
var remedies = []struct{ text, remedy string }{
	// daemon.ensureDefaultAppArmorProfile in Engine 20.10 to 29
	{"AppArmor enabled on system but the docker-default profile could not be loaded",
		"AppArmor is on and Docker Engine can't load its profile, because the program apparmor_parser is missing: apt-get install apparmor"},
	// https://github.com/google/gvisor/issues/10704
	{"cannot run with network enabled in root network namespace",
		"the network of this gVisor does not work with this kernel: install a later gVisor, or run `runsc install -- --host-uds=open --overlay2=none --network=host && systemctl reload docker`"},
	{errSilentInit.Error(),
		"containers run, but can't reach the agent's socket: check whether SELinux or another policy forbids it (ausearch -m avc)"},
	{exitNote{code: initFault}.Error(),
		"ecs-init lacks capabilities, /proc or system calls in containers: check the engine's settings and its OCI runtime"},
}

// initFault is the exit code of ecs-init if the container lacks something that it needs.
const initFault = 70

// noStart says why no container starts and what to do.
func noStart(err error) error { return fmt.Errorf("no container can be started: %s", remedyFor(err)) }

// remedyFor returns what to do about a failed start, or else the engine's message.
func remedyFor(err error) string {
	text := engineText(err)
	for _, r := range remedies {
		if strings.Contains(err.Error(), r.text) {
			text = r.remedy
		}
	}
	return runtime.Reason(text)
}
