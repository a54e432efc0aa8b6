package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/direct"
	"ecs/internal/telemetry"
)

// Cleanup removes everything that a cluster has on an engine: the containers of all its
// agents with their directories, its network and its firewall rules. It returns how many
// things it removed. Use it once the cluster is gone from this machine; containers of
// agents that still run end as interrupted.
func Cleanup(ctx context.Context, c *client.Client, cluster string) (removed int, err error) {
	if cluster == "" {
		return 0, errors.New("clean up: no cluster named")
	}
	removed, errContainers := cleanContainers(ctx, c, cluster, "*", clusterFilter(cluster))
	networks := 0
	errNetworks := withLock(ctx, networkName(cluster), func() (err error) {
		networks, err = removeNetworks(ctx, c, cluster)
		return err
	})
	removed += networks
	if err := errors.Join(errContainers, errNetworks, removeImages(ctx, c, cluster)); err != nil {
		return removed, fmt.Errorf("clean up cluster %s: %w", cluster, err)
	}
	return removed, nil
}

// removeImages removes the images without a name that trial starts have left.
func removeImages(ctx context.Context, c *client.Client, cluster string) error {
	only := clusterFilter(cluster)
	only.Add("dangling", "true")
	found, err := c.ImageList(ctx, image.ListOptions{Filters: only})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	for _, i := range found {
		if _, gone := c.ImageRemove(ctx, i.ID, image.RemoveOptions{}); gone != nil && !errdefs.IsNotFound(gone) {
			err = errors.Join(err, fmt.Errorf("remove image %s: %w", i.ID, gone))
		}
	}
	return err
}

// CleanupNode removes the containers of one agent of a cluster, with their directories.
// Use it once that agent is gone from this machine.
func CleanupNode(ctx context.Context, c *client.Client, cluster, node string) (removed int, err error) {
	if cluster == "" || node == "" {
		return 0, errors.New("clean up: no cluster or no node named")
	}
	only := clusterFilter(cluster)
	only.Add("label", labelNode+"="+node)
	return cleanContainers(ctx, c, cluster, node, only)
}

// cleanContainers removes the containers of a cluster that match a filter, and those that the nodes
// matching a pattern have started directly.
func cleanContainers(ctx context.Context, c *client.Client, cluster, node string, only filters.Args) (removed int, err error) {
	r := New(Config{Client: c, Cluster: cluster, Log: slog.New(slog.DiscardHandler), Metrics: telemetry.Discard()})
	found, err := c.ContainerList(ctx, container.ListOptions{All: true, Filters: only})
	if err != nil {
		return 0, fmt.Errorf("clean up cluster %s: list containers: %w", cluster, err)
	}
	ids := make([]string, len(found))
	var left []string
	for i := range found {
		ids[i] = found[i].ID
		left = append(left, hostPaths(found[i])...)
	}
	directly, errDirect := cleanDirect(ctx, c, cluster, node)
	removed, err = r.removeAll(ctx, ids)
	removed, err = removed+directly, errors.Join(errDirect, err)
	for _, path := range left {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return removed, err
}

func cleanDirect(ctx context.Context, c *client.Client, cluster, node string) (removed int, err error) {
	engine, err := c.Info(ctx)
	if err != nil {
		return 0, fmt.Errorf("find the engine's directory: %w", err)
	}
	dirs, err := filepath.Glob(directDirOf(engine, cluster, node))
	for _, dir := range dirs {
		n, failed := direct.RemoveAll(ctx, dir)
		removed, err = removed+n, errors.Join(err, failed)
	}
	return removed, err
}

// hostPaths returns a container's directory and record on this machine.
func hostPaths(c container.Summary) (found []string) {
	for _, m := range c.Mounts {
		if _, ok := attemptIDOfDir(filepath.Base(m.Source)); ok && m.Destination == initwire.Dir && filepath.IsAbs(m.Source) {
			found = append(found, (&hostDirs{root: filepath.Dir(m.Source)}).related(m.Source)...)
		}
	}
	return found
}

// removeNetworks removes a cluster's network and then its firewall rules, which must stay
// as long as the network does. The caller holds the lock.
func removeNetworks(ctx context.Context, c *client.Client, cluster string) (removed int, err error) {
	found, err := c.NetworkList(ctx, network.ListOptions{Filters: clusterFilter(cluster)})
	if err != nil {
		return 0, fmt.Errorf("list networks: %w", err)
	}
	for _, n := range found {
		if err := c.NetworkRemove(ctx, n.ID); err != nil && !errdefs.IsNotFound(err) {
			return removed, fmt.Errorf("remove network %s: %w", n.Name, err)
		}
		removed++
	}
	rules, err := removeRules(ctx, cluster, "")
	return removed + rules, err
}
