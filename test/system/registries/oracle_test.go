//go:build full

package registries_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"
	"time"

	engineimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

// store is one of the two image stores of Docker Engine. Each has its own registry client.
type store string

const (
	classic    store = "classic"
	containerd store = "containerd"
	// neither is for an image that a task must run although Docker Engine may give up, as after a short outage.
	neither store = "neither"
)

func TestATaskRunsWhatDockerPulls(t *testing.T) {
	t.Parallel()
	all := slices.Concat(failingOnce(), oddBlobs(), oddManifests(), oddPings(), oddLogins(), oddImages(), oddIndexes())
	newStage(t).compare(t, all, time.Minute)
}

// Docker Engine 20.10 panics when it pulls an image whose operating system is "Linux" with a capital letter. A task may
// fail for such an image, but it must not take the engine from the node's other tasks.
func TestNoImageCrashesTheEngine(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	inIndex := listed(func(_ *image, own fields) []fields {
		return []fields{with(own, fields{"platform": platform("Linux", runtime.GOARCH, "")})}
	})
	for _, edit := range []func(*image){configured(fields{"os": "Linux"}), inIndex} {
		got := s.Run(t, 0, on(agents["docker"], s.newHub(t, behaviour{image: edit}).request()))
		s.engine.Docker(t, "version")
		if got.Outcome != api.OutcomeExited && got.Outcome != api.OutcomeImageInvalid {
			t.Errorf("got %s: %s", got.Outcome, got.Reason)
		}
	}
}

// compare checks that the engine pulls the image of each behaviour, and that a task runs it in both runtimes. The
// engine and each runtime get a separate registry and image, and the same time limit. Without the tag long, only the
// default runtime is tried, because Docker Engine takes most of the time in the other two cases.
func (s *stage) compare(t *testing.T, all []behaviour, limit time.Duration) {
	docker, err := client.NewClientWithOpts(client.WithHost(s.engine.Host()), client.WithAPIVersionNegotiation())
	must(t, err)
	defer docker.Close()
	info, err := docker.Info(t.Context())
	must(t, err)
	own := containerd
	if info.Driver == "overlay2" {
		own = classic
	}
	const atOnce = 16
	harness.ForEach(len(all), atOnce, func(i int) {
		b := all[i]
		pulls := b.only == "" || b.only == own
		tests := map[string]func(*testing.T){"pull": func(t *testing.T) {
			if !pulls {
				t.Skipf("An engine with the %s image store does not pull this.", own)
			}
			must(t, pull(t.Context(), docker, s.newHub(t, b).request(), limit))
		}}
		for name, agent := range agents {
			tests[name] = func(t *testing.T) {
				if name == "docker" && !pulls && b.unusable {
					t.Skipf("An engine with the %s image store cannot start this.", own)
				}
				h := s.newHub(t, b)
				req := on(agent, h.request())
				req.Timeouts.Pull = api.Duration(limit)
				// An owner may have only a few downloads on a node at once.
				printed(t, s.newOwner(t).Run(t, 0, req), h.img)
			}
		}
		onlyDefault := map[string]func(*testing.T){"default": tests["default"]}
		t.Run(b.name, func(t *testing.T) { together(t, scale.Of(onlyDefault, tests)) })
	})
}

// pull does what `docker pull` does for the image of a task.
func pull(ctx context.Context, docker *client.Client, req api.TaskRequest, limit time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var options engineimage.PullOptions
	if auth := req.RegistryAuth; auth != nil {
		login := registry.AuthConfig{Username: auth.Username, Password: auth.Password}
		if options.RegistryAuth, err = registry.EncodeAuthConfig(login); err != nil {
			return err
		}
	}
	progress, err := docker.ImagePull(ctx, req.Image, options)
	if err != nil {
		return err
	}
	defer progress.Close()
	for messages := json.NewDecoder(progress); ; {
		var message struct{ Error string }
		switch err := messages.Decode(&message); {
		case errors.Is(err, io.EOF):
			// The containerd image store also reports success for an image that it can't read afterwards.
			_, err := docker.ImageInspect(ctx, req.Image)
			return err
		case err != nil:
			return err
		case message.Error != "":
			return errors.New(message.Error)
		}
	}
}
