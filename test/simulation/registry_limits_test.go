package simulation_test

import (
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"ecs/agent/images"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/proto/api"
	"ecs/test/fake/imagestore"
	"ecs/test/fake/registry"
	"ecs/test/simulation"
	"ecs/test/simulation/memnet"
)

const registryAddr = "registry.test:5000"

// countingRegistry counts logins and pulls by node, and allows one pull a second. As on Docker Hub, a pull is a GET of
// a manifest.
type countingRegistry struct {
	*registry.Registry
	limit *rate.Limiter

	mu            sync.Mutex
	logins, pulls map[string][]time.Time
}

func (r *countingRegistry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	node, _, _ := net.SplitHostPort(req.RemoteAddr)
	switch {
	case req.URL.Path == "/token":
		r.count(r.logins, node)
	case req.Method != http.MethodGet || !strings.Contains(req.URL.Path, "/manifests/"):
	case req.Header.Get("Authorization") == "":
	case r.limit.Allow():
		r.count(r.pulls, node)
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, `{"errors":[{"code":"TOOMANYREQUESTS","message":"Rate exceeded"}]}`, http.StatusTooManyRequests)
		return
	}
	r.Registry.ServeHTTP(w, req)
}

func (r *countingRegistry) count(times map[string][]time.Time, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	times[node] = append(times[node], time.Now())
}

// mostWithin returns the highest number of times that one node has within a period.
func (r *countingRegistry) mostWithin(times map[string][]time.Time, period time.Duration) (most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, own := range times {
		first := 0
		for last := range own {
			for own[last].Sub(own[first]) >= period {
				first++
			}
			most = max(most, last-first+1)
		}
	}
	return most
}

// withRegistry runs f with 50 empty agents, which get their images from a registry with their real code.
func withRegistry(t *testing.T, f func(*simulation.Cluster, *countingRegistry)) {
	newImages := func(host *memnet.Host, log *slog.Logger) *images.Images {
		return images.New(images.Config{Store: new(imagestore.Store), Platform: "linux/amd64",
			Insecure: []string{registryAddr}, Dial: host.Dial, Log: log, Metrics: measure.Discard()})
	}
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 50, Images: newImages}, func(c *simulation.Cluster) {
		r := &countingRegistry{Registry: registry.New(), limit: rate.NewLimiter(1, 1),
			logins: map[string][]time.Time{}, pulls: map[string][]time.Time{}}
		r.RequireTokens(0)
		listener := must(c.Net.Host("registry.test").Listen(5000))
		server := &http.Server{Handler: r, ErrorLog: log.New(io.Discard, "", 0)}
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Serve(listener) }) // It ends with http.ErrServerClosed.
		defer serving.Wait()
		defer server.Close()
		f(c, r)
	})
}

// pushed returns a request for a task of 10 s with a new image.
func (r *countingRegistry) pushed(name, platform string) api.TaskRequest {
	must(r.Push(name, "1", registry.Image{Files: map[string][]byte{"/name": []byte(name)}, Platform: platform}))
	req := simulation.Script("sleep", "10s")
	req.Image = registryAddr + "/" + name + ":1"
	return req
}

func TestFiftyEmptyNodesRunABatchFromARegistryThatAllowsOnePullASecond(t *testing.T) {
	withRegistry(t, func(c *simulation.Cluster, r *countingRegistry) {
		began := time.Now()
		req := api.BatchRequest{Task: r.pushed("app", "")}
		id := must(c.Client.As("a").SubmitBatch(c.T.Context(), req, make([]api.BatchItem, 1000), "")).ID
		batch := func() *state.Batch { return c.Leader().Snapshot().Batch(task.ID(id)) }
		c.Until(2*time.Minute, "the batch ends", func() bool {
			wantNoneSetAside(c)
			return batch().Finished() || c.T.Failed()
		})
		attempts, _ := attemptsOfAll(c)
		c.T.Logf("%d attempts in %v", attempts, time.Since(began))
		if got := batch().Succeeded; got != 1000 {
			c.T.Errorf("%d items have succeeded, want all", got)
		}
		if most := r.mostWithin(r.pulls, time.Hour); most != 1 {
			c.T.Errorf("a node has pulled %d times", most)
		}
	})
}

func TestMistakesInABatchDoNotUseUpARegistrysLimits(t *testing.T) {
	withRegistry(t, func(c *simulation.Cluster, r *countingRegistry) {
		r.AddUser("ann", "right")
		req := r.pushed("private", "")
		r.Private("private", "ann")
		req.RegistryAuth = &api.RegistryAuth{Username: "ann", Password: "wrong"}
		outcomes, _ := runItems(c, "a", req, 1000)
		logins := r.mostWithin(r.logins, time.Minute)
		if outcomes[api.OutcomeImageDenied] != 1000 || logins < 1 || logins > 3 {
			c.T.Errorf("a wrong password: got %v, and up to %d logins a minute on a node", outcomes, logins)
		}

		began := time.Now()
		outcomes, attempts := runItems(c, "a", r.pushed("foreign", "linux/arm64"), 1000)
		c.T.Logf("%d logins; another platform: %d attempts in %v", logins, attempts, time.Since(began))
		if pulls := r.mostWithin(r.pulls, time.Hour); outcomes[api.OutcomeImageInvalid] != 1000 || pulls != 1 {
			c.T.Errorf("another platform: got %v, and up to %d pulls on a node", outcomes, pulls)
		}
		wantNoneSetAside(c)
	})
}
