package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
)

const (
	// distantRegistry is in the network namespace of each imageHost during the part smallimage.
	distantRegistry = "127.0.0.1:5001"
	// requestDelay is how long that registry and its token service wait before each response.
	requestDelay = 50 * time.Millisecond

	smallLayers    = 10
	smallLayerSize = 100 << 10
)

// smallImage is the part smallimage. It measures the number of round trips of a pull rather than its throughput.
func (b *largeBench) smallImage(ctx context.Context) error {
	b.found.Image = fmt.Sprintf("with %d small layers and %s of delay for each request", smallLayers, requestDelay)
	hub := registry.New()
	hub.RequireTokens(http.StatusUnauthorized)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: delayed(hub)}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer server.Close()
	for _, host := range b.job.hosts() {
		listener, err := host.listen(distantRegistry)
		if err != nil {
			return err
		}
		serving.Go(func() { _ = server.Serve(listener) }) // If it ends early, a pull fails.
	}
	b.do(ctx,
		b.on(b.job.Nodes[:1], directRuntime, b.smallPulls(hub, directRuntime)),
		b.on(b.job.Nodes[1:], dockerRuntime, b.smallPulls(hub, dockerRuntime)))
	return b.err
}

func delayed(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pause(r.Context(), requestDelay) == nil {
			handler.ServeHTTP(w, r)
		}
	})
}

// smallPulls gives each round a new repository with new layers. The first round has a row of its own, because only in
// that round does the agent know nothing about the registry.
func (b *largeBench) smallPulls(hub *registry.Registry, agentRuntime string) step {
	return func(ctx context.Context) error {
		var docker, ecs []cost
		for round := range 1 + b.job.Rounds {
			image, err := pushSmallImage(hub, fmt.Sprint(agentRuntime, round))
			if err != nil {
				return err
			}
			pullAndRun := b.sh("docker pull -q %s; docker run --network=none %[1]s /bin/true", image)
			docker = append(docker, b.time(ctx, pullAndRun))
			ecs = append(ecs, b.timeAndWeigh(ctx, b.sh("ecsctl run %s /bin/true", image)))
		}
		const peer = "docker pull and run"
		b.row("first task of a new agent, runtime "+agentRuntime, ecs[0], peer, docker[0], 0)
		b.row("first task of further images, runtime "+agentRuntime, typical(ecs[1:]), peer, typical(docker[1:]), 1)
		return b.err
	}
}

// pushSmallImage stores an image that shares no layer with any other, and returns its name.
func pushSmallImage(hub *registry.Registry, repo string) (string, error) {
	busybox, err := os.ReadFile("/bin/busybox")
	if err != nil {
		return "", err
	}
	image := registry.Image{
		Platform: layers.Platform,
		Files:    map[string][]byte{"/bin/true": busybox, "/name": []byte(repo)},
	}
	for i := range smallLayers - 1 {
		content := make([]byte, smallLayerSize)
		rand.Read(content)
		image.Layers = append(image.Layers, layers.Tar(fmt.Sprint("file", i), content))
	}
	_, err = hub.Push(repo, "1", image)
	return distantRegistry + "/" + repo + ":1", err
}
