package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/journal"
	"ecs/agent/runtime"
)

const (
	probeEvery   = 5 * time.Second
	probeTimeout = 5 * time.Second
	// probePause is the minimum time between two probes. Interrupted attempts trigger extra ones.
	probePause = time.Second
	// firstProbeTimeout is longer, as the engine may have to set up networks first.
	firstProbeTimeout = 30 * time.Second
	// slowProbes is how many consecutive probes have to time out before the node is
	// unfit. A single one may do so while the machine starts many containers.
	slowProbes = 2
	// imagesEvery is the interval at which the list of images is updated, which placement
	// uses. imagesPause is the minimum pause between two updates.
	imagesEvery = 30 * time.Second
	imagesPause = 5 * time.Second
	maxImages   = 512
)

// health monitors the engine: whether it answers, and which images it has. Its methods
// are safe for concurrent use.
type health struct {
	engine  runtime.Runtime
	images  Images
	journal *journal.Journal
	dir     string        // where the agent stores output; see checkDisks
	outer   func() string // Config.Unfit; may be nil
	log     *slog.Logger
	metrics *metrics.Metrics

	removed func(refs []string) // called with images that were removed; may be nil

	changed chan struct{} // one slot: send a heartbeat now
	offers  chan struct{} // one slot: the leader has to get a new description of the node
	missing chan struct{} // one slot: there is an image that is not in the list
	failed  chan struct{} // one slot: an attempt was interrupted, so the engine may be down

	mu struct {
		sync.Mutex
		engine  runtime.Engine
		unfit   string                      // why the engine can't run tasks
		journal string                      // why the journal can't be written
		disk    string                      // which disk is nearly full
		disks   func(dirs ...string) []disk // disksOf, except in a test
		outer   string                      // the first reason returned by outer, until it returns none
		leaving bool
		images  []string
		version int // of images; 0 before the first update
	}
}

func newHealth(cfg *Config, j *journal.Journal) *health {
	h := &health{engine: cfg.Runtime, images: cfg.Images, journal: j, dir: cfg.JournalDir, outer: cfg.Unfit, log: cfg.Log, metrics: cfg.Metrics,
		changed: make(chan struct{}, 1), offers: make(chan struct{}, 1), missing: make(chan struct{}, 1), failed: make(chan struct{}, 1)}
	h.mu.disks = disksOf
	return h
}

// run probes until ctx ends.
func (h *health) run(ctx context.Context) {
	probe, images := time.NewTimer(probeEvery), time.NewTimer(0)
	defer probe.Stop()
	defer images.Stop()
	var probed, looked time.Time
	slow := 0
	for {
		select {
		case <-probe.C:
			slow = h.probe(ctx, slow)
			h.checkJournal()
			h.checkDisks()
			probed = time.Now()
			probe.Reset(probeEvery)
		case <-h.failed:
			// After a timeout, an early probe would give a busy engine less time to recover.
			if slow == 0 {
				probe.Reset(max(0, probePause-time.Since(probed)))
			}
		case <-h.missing:
			images.Reset(max(0, imagesPause-time.Since(looked)))
		case <-images.C:
			h.listImages(ctx)
			looked = time.Now()
			images.Reset(imagesEvery)
		case <-ctx.Done():
			return
		}
	}
}

// probe calls the engine once. slow is the number of consecutive probes that timed out.
func (h *health) probe(ctx context.Context, slow int) int {
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	engine, err := h.engine.Probe(limited)
	switch {
	case ctx.Err() != nil:
		return slow
	case err == nil:
		h.fit(engine)
		return 0
	case limited.Err() != nil:
		slow++
		if slow >= slowProbes {
			h.setUnfit(fmt.Sprintf("the container engine does not answer within %s", probeTimeout))
		}
		return slow
	default:
		h.setUnfit("the container engine does not work: " + err.Error())
		return slow
	}
}

func (h *health) fit(engine runtime.Engine) {
	h.mu.Lock()
	before := h.mu.engine
	h.mu.engine = engine
	if before.Description != "" && (before.GVisor != engine.GVisor || before.Direct != engine.Direct ||
		before.DirectWhy != engine.DirectWhy || (before.GVisorWhy == "") != (engine.GVisorWhy == "")) {
		notify(h.offers)
	}
	h.mu.Unlock()
	h.setUnfit("")
}

func (h *health) setUnfit(why string) {
	h.mu.Lock()
	before := h.mu.unfit
	// Keep the first reason until the engine works again: engines vary the text, and
	// every change is committed.
	if changed := (before == "") != (why == ""); !changed {
		h.mu.Unlock()
		return
	}
	h.mu.unfit = why
	h.mu.Unlock()
	if why == "" {
		h.log.Info("the container engine works again")
	} else {
		h.log.Warn("the container engine does not work", "why", why)
	}
	notify(h.changed)
}

// checkJournal checks whether attempts can be started.
func (h *health) checkJournal() {
	why := ""
	if err := h.journal.Check(); err != nil {
		why = "the agent's journal does not work: " + err.Error()
	}
	h.mu.Lock()
	changed := (h.mu.journal == "") != (why == "")
	if changed {
		h.mu.journal = why
	}
	h.mu.Unlock()
	if changed {
		h.log.Warn("the agent's journal", "unfit", why)
		notify(h.changed)
	}
}

// leave marks the node as leaving, so that it gets no more tasks.
func (h *health) leave() {
	h.mu.Lock()
	h.mu.leaving = true
	h.mu.Unlock()
	notify(h.changed)
}

// listImages updates the list of images.
func (h *health) listImages(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	list := h.images.Present(limited)
	if limited.Err() != nil {
		return // the list may be incomplete
	}
	list = slices.Clone(list)
	slices.Sort(list)
	list = slices.Compact(list)
	list = list[:min(len(list), maxImages)]
	h.mu.Lock()
	same := h.mu.version > 0 && slices.Equal(list, h.mu.images)
	var gone []string
	if !same {
		for _, ref := range h.mu.images {
			// If the list is full, a missing image was not necessarily removed.
			if _, found := slices.BinarySearch(list, ref); !found && len(list) < maxImages {
				gone = append(gone, ref)
			}
		}
		h.mu.images, h.mu.version = list, h.mu.version+1
	}
	h.mu.Unlock()
	if !same {
		notify(h.changed)
	}
	if len(gone) > 0 && h.removed != nil {
		h.removed(gone)
	}
}

// used is called with the image of an attempt, and triggers an update if it is not in the
// list.
func (h *health) used(ref string) {
	h.mu.Lock()
	_, known := slices.BinarySearch(h.mu.images, ref)
	full := len(h.mu.images) == maxImages
	h.mu.Unlock()
	if !known && !full {
		notify(h.missing)
	}
}

// interrupted is called after an interrupted attempt, and triggers a probe. A node whose
// engine is down would otherwise use up the retries of tasks until its next regular probe.
func (h *health) interrupted() { notify(h.failed) }

// healthState is the part of a heartbeat that describes the node.
type healthState struct {
	unfit   string
	images  []string // must not be modified
	version int
}

func (h *health) state() healthState {
	outer := ""
	if h.outer != nil {
		outer = h.outer()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if outer == "" || h.mu.outer == "" {
		h.mu.outer = outer // else keep the first reason
	}
	p := healthState{unfit: cmp.Or(h.mu.unfit, h.mu.outer, h.mu.journal, h.mu.disk), images: h.mu.images, version: h.mu.version}
	if h.mu.leaving {
		p.unfit = "the node is leaving"
	}
	return p
}

func (h *health) description() runtime.Engine {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.engine
}

// notify signals through a channel with one slot.
func notify(slot chan<- struct{}) {
	select {
	case slot <- struct{}{}:
	default:
	}
}
