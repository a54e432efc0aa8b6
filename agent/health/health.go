// Package health tracks whether a node can take tasks, and if not, why. It also tracks the features of the node's
// container engine and the images on the node.
package health

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	probeEvery   = 5 * time.Second
	probeTimeout = 5 * time.Second
	// probePause is the minimum time between two health checks (probes) of the container engine. An attempt that ends
	// with the outcome "interrupted" triggers an early probe, because the engine may be down. Without the pause, many
	// interrupted attempts would flood the engine with probes.
	probePause = time.Second
	// slowProbes is how many consecutive probes have to time out before the node is unhealthy. One timeout is not
	// enough, because a probe can be slow while the machine starts many containers.
	slowProbes = 2
	// imagesEvery is the interval between regular updates of the list of the node's images. The leader uses that list
	// to place tasks.
	imagesEvery = 30 * time.Second
	// imagesPause is the minimum time between two updates of the list of images.
	imagesPause = 5 * time.Second
)

// Config holds what a Monitor examines.
type Config struct {
	Runtime runtime.Runtime
	Images  images.Provider
	Journal interface{ Check() error }
	Unfit   func() string       // Unfit is optional. It returns why the node cannot take tasks, or "" if it can.
	Removed func(refs []string) // Removed is called with the images that have disappeared from the engine.
	Log     *slog.Logger
}

// Monitor knows whether the node can take tasks, and which images the node has. Its methods are safe for concurrent
// use.
type Monitor struct {
	cfg             Config
	stateChanged    chan struct{} // stateChanged signals that the result of State has changed.
	featuresChanged chan struct{} // featuresChanged signals that the container engine's features have changed.
	imageMissing    chan struct{} // imageMissing signals that an attempt uses an image that mu.images lacks.
	interrupted     chan struct{} // interrupted signals that an attempt was interrupted, so the engine may be down.

	mu struct {
		sync.Mutex
		engine         runtime.Engine
		engineProblem  string // engineProblem says why the container engine cannot run tasks.
		journalProblem string // journalProblem says why the agent cannot write its journal of attempts.
		diskProblem    string // diskProblem says why the node's disks allow no new tasks.
		// externalProblem says why the node cannot take tasks, according to the callback Config.Unfit. If the
		// callback's text changes while the problem lasts, the field keeps the first text. Otherwise the leader would
		// have to commit each new text to the Raft log.
		externalProblem string
		leaving         string
		images          []string
		imagesVersion   int // imagesVersion counts the changes of images.
	}
}

// New returns a Monitor, which checks nothing until Monitor.Run is called.
func New(cfg Config) *Monitor {
	return &Monitor{cfg: cfg, stateChanged: make(chan struct{}, 1), featuresChanged: make(chan struct{}, 1),
		imageMissing: make(chan struct{}, 1), interrupted: make(chan struct{}, 1)}
}

// StateChanged returns a channel that receives a signal when the result of State has changed. The agent then sends a
// heartbeat to the leader at once.
func (h *Monitor) StateChanged() <-chan struct{} { return h.stateChanged }

// FeaturesChanged returns a channel that receives a signal when the engine's features have changed. The leader then
// needs a new description of the node.
func (h *Monitor) FeaturesChanged() <-chan struct{} { return h.featuresChanged }

// ChangeFeatures signals the channel of FeaturesChanged for a change that the Monitor does not notice itself.
func (h *Monitor) ChangeFeatures() { wait.Notify(h.featuresChanged) }

// Run checks periodically that the container engine works and that the agent can record its attempts on disk. It also
// keeps the list of the node's images up to date. It returns when ctx ends.
func (h *Monitor) Run(ctx context.Context) {
	probe, list := time.NewTimer(probeEvery), time.NewTimer(0)
	defer probe.Stop()
	defer list.Stop()
	var probed, looked time.Time
	timeouts := 0
	for {
		select {
		case <-probe.C:
			timeouts = h.probe(ctx, timeouts)
			h.checkJournal()
			probed = time.Now()
			probe.Reset(probeEvery)
		case <-h.interrupted:
			// An attempt was interrupted, so the engine may be down. Run the next probe early to find out. But if
			// probes are already timing out, keep the normal interval, because a busy engine needs that time to
			// recover.
			if timeouts == 0 {
				probe.Reset(max(0, probePause-time.Since(probed)))
			}
		case <-h.imageMissing:
			list.Reset(max(0, imagesPause-time.Since(looked)))
		case <-list.C:
			h.listImages(ctx)
			looked = time.Now()
			list.Reset(imagesEvery)
		case <-ctx.Done():
			return
		}
	}
}

// probe checks once whether the container engine works. timeouts is the number of probes that have timed out since the
// last successful one. probe returns the updated number.
func (h *Monitor) probe(ctx context.Context, timeouts int) int {
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	engine, err := h.cfg.Runtime.Probe(limited)
	switch {
	case ctx.Err() != nil:
		return timeouts
	case err == nil:
		h.SetEngine(engine)
		return 0
	case limited.Err() != nil:
		timeouts++
		if timeouts >= slowProbes {
			h.setEngineProblem(fmt.Sprintf("the container engine does not respond within %s", probeTimeout))
		}
		return timeouts
	default:
		h.setEngineProblem("the container engine does not work: " + err.Error())
		return timeouts
	}
}

// SetEngine records the description of the container engine after a check has found that the engine works.
func (h *Monitor) SetEngine(engine runtime.Engine) {
	h.mu.Lock()
	before := h.mu.engine
	h.mu.engine = engine
	if before.Description != "" && (before.GVisor != engine.GVisor || before.Direct != engine.Direct || before.Hosts != engine.Hosts ||
		before.Egress != engine.Egress || before.Exec != engine.Exec || (before.DirectWhy == "") != (engine.DirectWhy == "") || before.DirectEgressWhy != engine.DirectEgressWhy ||
		(before.GVisorWhy == "") != (engine.GVisorWhy == "") || before.Setuid != engine.Setuid ||
		before.GVisorSetuid != engine.GVisorSetuid || before.PullsImages != engine.PullsImages ||
		before.KeepsHoles != engine.KeepsHoles || before.NoDiskLimit != engine.NoDiskLimit ||
		!slices.Equal(before.GPUs, engine.GPUs) || before.GPUsWhy != engine.GPUsWhy) {
		wait.Notify(h.featuresChanged)
	}
	h.mu.Unlock()
	if before.Unfit != engine.Unfit {
		h.cfg.Log.Warn("the container runtime limits this node", "unfit", cmp.Or(engine.Unfit, "no longer"))
		wait.Notify(h.stateChanged)
	}
	h.setEngineProblem("")
}

func (h *Monitor) setEngineProblem(why string) {
	h.mu.Lock()
	before := h.mu.engineProblem
	// Keep the first reason until the engine works again. The engine's error text can differ from one probe to the
	// next, and the leader would have to commit each new text to the Raft log.
	if changed := (before == "") != (why == ""); !changed {
		h.mu.Unlock()
		return
	}
	h.mu.engineProblem = why
	h.mu.Unlock()
	if why == "" {
		h.cfg.Log.Info("the container engine works again")
	} else {
		h.cfg.Log.Warn("the container engine does not work", "why", why)
	}
	wait.Notify(h.stateChanged)
}

// checkJournal checks that the journal can be written, and marks the node as unhealthy for as long as it can't. The
// journal is the agent's on-disk record of its attempts. No attempt can start without writing to it.
func (h *Monitor) checkJournal() {
	why := ""
	if err := h.cfg.Journal.Check(); err != nil {
		why = "the agent's journal does not work: " + err.Error()
	}
	h.mu.Lock()
	changed := (h.mu.journalProblem == "") != (why == "")
	if changed {
		h.mu.journalProblem = why
	}
	h.mu.Unlock()
	if changed {
		h.cfg.Log.Warn("the agent's journal", "unfit", why)
		wait.Notify(h.stateChanged)
	}
}

// SetDiskProblem records why the node's disks allow no new tasks. An empty reason means that the problem is over.
func (h *Monitor) SetDiskProblem(why string) {
	h.mu.Lock()
	h.mu.diskProblem = why
	h.mu.Unlock()
	wait.Notify(h.stateChanged)
}

// TouchDisk makes a tiny write to the disk that holds the images and containers. It blocks while that disk hangs.
func (h *Monitor) TouchDisk() {
	engine := h.Engine()
	// The error is ignored, because only a hang matters here, and a disk that returns an error has responded.
	_ = os.Chtimes(cmp.Or(engine.Layers, engine.Dir), time.Now(), time.Time{})
}

// Leave marks the node as leaving, so that it gets no more tasks. The argument gives the reason, and is one of the
// task.Leaving constants, such as task.LeavingStopped.
func (h *Monitor) Leave(why string) {
	h.mu.Lock()
	h.mu.leaving = why
	h.mu.Unlock()
	wait.Notify(h.stateChanged)
}

// listImages refreshes the list of the node's images. If images have disappeared from the list, it reports them by
// calling h.cfg.Removed.
func (h *Monitor) listImages(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	list := h.cfg.Images.Present(limited)
	if limited.Err() != nil {
		return // After a timeout, the list may be incomplete.
	}
	list = slices.Clone(list)
	slices.Sort(list)
	list = slices.Compact(list)
	list = list[:min(len(list), task.MaxHoldings)]
	h.mu.Lock()
	same := h.mu.imagesVersion > 0 && slices.Equal(list, h.mu.images)
	var gone []string
	if !same {
		for _, ref := range h.mu.images {
			// The list is cut off at task.MaxHoldings entries. If the list is that long, an image that is not listed
			// may still be on the node.
			if _, found := slices.BinarySearch(list, ref); !found && len(list) < task.MaxHoldings {
				gone = append(gone, ref)
			}
		}
		h.mu.images, h.mu.imagesVersion = list, h.mu.imagesVersion+1
	}
	h.mu.Unlock()
	if !same {
		wait.Notify(h.stateChanged)
	}
	if len(gone) > 0 {
		h.cfg.Removed(gone)
	}
}

// ImageUsed tells the Monitor that an attempt uses the given image. The Monitor normally refreshes its list of the
// node's images every 30 seconds. It does so sooner if this image is missing from the list, unless the list is full.
func (h *Monitor) ImageUsed(ref string) {
	h.mu.Lock()
	_, known := slices.BinarySearch(h.mu.images, ref)
	full := len(h.mu.images) == task.MaxHoldings
	h.mu.Unlock()
	if !known && !full {
		wait.Notify(h.imageMissing)
	}
}

// AttemptInterrupted triggers an early probe of the container engine, because an interrupted attempt may mean that the
// engine is down. Without the early probe, the node would keep failing tasks until the next regular one, and use up
// their retries.
func (h *Monitor) AttemptInterrupted() { wait.Notify(h.interrupted) }

// State is the part of a heartbeat that describes the node.
type State struct {
	Unfit string // Unfit says why the node takes no tasks. It is empty if the node is healthy.
	// Images is the sorted list of the node's images. It also has entries that name individual layers on the node (see
	// task.StoredLayerRef). The caller must not modify it.
	Images  []string
	Version int // Version increases whenever Images changes.
}

// ImageNames returns a copy of Images without the entries that stand for single layers.
func (s State) ImageNames() []string {
	return slices.DeleteFunc(slices.Clone(s.Images), task.IsStoredLayerRef)
}

// State returns the current state. It does not block.
func (h *Monitor) State() State {
	externalProblem := ""
	if h.cfg.Unfit != nil {
		externalProblem = h.cfg.Unfit()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if externalProblem == "" || h.mu.externalProblem == "" {
		// Config.Unfit may describe the same problem with changing texts. Keep the first text until the problem is
		// over, because the leader would have to commit each new text to the Raft log.
		h.mu.externalProblem = externalProblem
	}
	return State{Unfit: cmp.Or(h.mu.leaving, h.mu.engineProblem, h.mu.engine.Unfit, h.mu.externalProblem,
		h.mu.journalProblem, h.mu.diskProblem), Images: h.mu.images, Version: h.mu.imagesVersion}
}

// Engine returns the description of the container engine from the last successful probe.
func (h *Monitor) Engine() runtime.Engine {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.engine
}
