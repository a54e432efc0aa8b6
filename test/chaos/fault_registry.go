package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/time/rate"

	"ecs/agent/runtime/nsthread"
	"ecs/test/chaos/check"
	"ecs/test/fake/registry"
)

// registryAddr is the registry's address in the namespace of each agent with containers. Agents use plain HTTP for a
// registry on loopback.
const registryAddr = "127.0.0.1:5000"

// registryFaults affect the registry. They last longer than an agent retries a request by itself.
var registryFaults = []fault{
	{kind: "the registry throttles", low: 10 * second, high: 20 * second, make: refuseWith(throttle)},
	{kind: "the registry allows one pull a second", low: 6 * second, high: 12 * second, make: refuseWith(limitPulls)},
	{kind: "the registry fails", low: 10 * second, high: 25 * second, make: refuseWith(badGateway)},
	{kind: "the registry hangs at layers", low: 10 * second, high: 20 * second, make: refuseWith(hangAtLayers)},
}

// refusal may answer a request in place of the registry, and reports whether it has. over is closed when its fault
// ends.
type refusal func(w http.ResponseWriter, r *http.Request, over <-chan struct{}) bool

func throttle(w http.ResponseWriter, _ *http.Request, _ <-chan struct{}) bool {
	w.Header().Set("Retry-After", "3")
	w.WriteHeader(http.StatusTooManyRequests)
	return true
}

var pullsPerSecond = rate.NewLimiter(1, 1)

func limitPulls(w http.ResponseWriter, r *http.Request, _ <-chan struct{}) bool {
	if !strings.Contains(r.URL.Path, "/manifests/") || pullsPerSecond.Allow() {
		return false
	}
	w.WriteHeader(http.StatusTooManyRequests)
	return true
}

func badGateway(w http.ResponseWriter, _ *http.Request, _ <-chan struct{}) bool {
	http.Error(w, "<html>Bad Gateway</html>", http.StatusBadGateway)
	return true
}

func hangAtLayers(w http.ResponseWriter, r *http.Request, over <-chan struct{}) bool {
	if !strings.Contains(r.URL.Path, "/blobs/") {
		return false
	}
	select {
	case <-over:
	case <-r.Context().Done():
	}
	w.WriteHeader(http.StatusGatewayTimeout)
	return true
}

// hub is the registry of a run.
type hub struct {
	*registry.Registry
	server  http.Server
	serving sync.WaitGroup
	outage  atomic.Pointer[outage] // nil while the registry works
}

// outage is one occurrence of a fault of the registry.
type outage struct {
	refuse   refusal
	over     chan struct{}
	requests atomic.Int64
}

// startHub starts a registry that the agents with containers reach. The caller must close it, even after an error.
func (c *cluster) startHub() (*hub, error) {
	h := &hub{Registry: registry.New()}
	h.server.Handler = h
	for _, n := range c.agents() {
		if !n.containers {
			continue
		}
		listener, err := listenIn(c.net.file(n.name), registryAddr)
		if err != nil {
			return h, fmt.Errorf("start the registry for %s: %w", n.name, err)
		}
		h.serving.Go(func() { _ = h.server.Serve(listener) }) // It ends with close.
	}
	return h, nil
}

// listenIn listens at a TCP address in the network namespace that a file stands for.
func listenIn(file, addr string) (listener net.Listener, err error) {
	namespace, err := netns.GetFromPath(file)
	if err != nil {
		return nil, err
	}
	err = nsthread.Run(func() (err error) {
		if err = netns.Set(namespace); err == nil {
			listener, err = net.Listen("tcp", addr)
		}
		return err
	})
	return listener, errors.Join(err, namespace.Close())
}

func (h *hub) close() {
	_ = h.server.Close() // Nothing depends on it.
	h.serving.Wait()
}

func (h *hub) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if o := h.outage.Load(); o != nil {
		o.requests.Add(1)
		if o.refuse(w, r, o.over) {
			return
		}
	}
	h.Registry.ServeHTTP(w, r)
}

// refuseWith returns a fault that begins together with a batch of a new image. It returns once an agent has asked for
// an image, so that the fault's duration counts from then.
func refuseWith(refuse refusal) maker {
	return func(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
		work := n.c.pulls
		img, err := work.pushToRegistry()
		if err != nil {
			return nil, err
		}
		o := &outage{refuse: refuse, over: make(chan struct{})}
		work.hub.outage.Store(o)
		work.start(img)
		waiting, cancel := context.WithTimeout(ctx, time.Minute) // The cluster may have no leader or no free agent.
		defer cancel()
		late := until(waiting, "a request to the registry", func() bool { return o.requests.Load() > 0 })
		return func() (string, error) {
			work.hub.outage.Store(nil)
			close(o.over)
			if late != nil {
				return "", nil
			}
			return fmt.Sprintf("%d requests", o.requests.Load()), nil
		}, nil
	}
}

// registryLane causes the faults of the registry: every kind once in random order, then again.
func (m *nemesis) registryLane(ctx context.Context, rng *rand.Rand, over func() bool) {
	kinds := selected(registryFaults, m.only)
	target := &node{c: m.c, name: check.RegistryTarget}
	for len(kinds) > 0 {
		for _, i := range rng.Perm(len(kinds)) {
			if over() || ctx.Err() != nil {
				return
			}
			m.one(ctx, kinds[i], target, kinds[i].length(rng), nil)
			pauseFor(ctx, 2*second+time.Duration(rng.Int64N(int64(10*second))))
		}
	}
}
