package docker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"ecs/agent/runtime"
	"ecs/internal/cgroup"
)

const (
	// pauseCheckInterval is how often it is checked whether the container was paused: a
	// frozen init can't report that. Only pauseChecks positive results in a row count,
	// because a kill freezes the container too.
	pauseCheckInterval = time.Second
	pauseChecks        = 4
)

// Reasons for an interruption.
const (
	engineLost = "the engine went away while the program ran"
	removed    = "the container was removed from outside ECS"
	paused     = "the container was paused from outside ECS"
	unreported = "the program ended while the agent was not running, and how is unknown"
)

// exitNote is what the engine reports about a container's end.
type exitNote struct {
	code int
	err  error // the connection to the engine broke, which may have restarted since
}

func (n exitNote) Error() string {
	if n.err != nil {
		return n.err.Error()
	}
	return fmt.Sprintf("the container ended with code %d", n.code)
}

func (c viaEngine) watch() {
	ctx, cancel := context.WithCancel(c.life)
	results, errs := c.r.client.ContainerWait(ctx, c.id, container.WaitConditionNotRunning)
	c.spawn(func() {
		defer cancel()
		// The client sends either a result or an error, once. When life ends it sends an
		// error.
		select {
		case res := <-results:
			c.exits <- exitNote{code: int(res.StatusCode)}
		case err := <-errs:
			c.exits <- exitNote{err: err}
		}
	})
}

// Wait implements runtime.Container.
func (c *attempt) Wait(ctx context.Context) (runtime.Exit, error) {
	lost, err := c.await(ctx)
	if err != nil {
		return runtime.Exit{}, fmt.Errorf("wait for container %s: %w", short(c.id), err)
	}
	exit, err := c.exitOf(ctx)
	if err != nil {
		return exit, fmt.Errorf("wait for container %s: %w", short(c.id), err)
	}
	if lost != "" {
		exit.Interrupted = lost
	}
	exit.User, exit.Usage = c.user, c.finalUsage()
	return exit, nil
}

// await waits until no process of the program is left. lost is the reason if the
// container had to be ended because it was paused.
func (c *attempt) await(ctx context.Context) (lost string, err error) {
	look := time.NewTicker(pauseCheckInterval)
	defer look.Stop()
	for times := 0; ; {
		select {
		case <-c.done:
			if errors.Is(c.report.lost, errLapsed) {
				return "", c.killContainer(ctx)
			}
			return lost, nil
		case <-look.C:
			if times++; !isPaused(c.cgroup) {
				times = 0
			}
			if times >= pauseChecks {
				lost = paused
				if err := c.killContainer(ctx); err != nil {
					return "", err
				}
			}
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// isPaused reports whether a cgroup is frozen.
func isPaused(dir string) bool {
	if rest, ok := strings.CutPrefix(dir, cgroup.Root+"/"); ok {
		if _, path, ok := strings.Cut(rest, "/"); ok {
			state, err := os.ReadFile(filepath.Join(cgroup.Root, "freezer", path, "freezer.state"))
			if err == nil {
				return strings.TrimSpace(string(state)) == "FROZEN"
			}
		}
	}
	events, err := os.ReadFile(filepath.Join(dir, "cgroup.events"))
	return err == nil && strings.Contains(string(events), "frozen 1")
}

func (c viaEngine) state(ctx context.Context) (*container.State, error) {
	found, err := c.r.inspect(ctx, c.id)
	if err == nil && (found.ContainerJSONBase == nil || found.State == nil) {
		err = errors.New("the engine returned no state")
	}
	if err != nil {
		return nil, err
	}
	return found.State, nil
}
