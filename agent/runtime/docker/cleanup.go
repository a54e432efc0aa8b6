package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
	engineapi "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/telemetry/measure"
)

// RemoveProbeImages removes the images without a name that probes have left.
func RemoveProbeImages(ctx context.Context, c *client.Client, cluster string) error {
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

// RemoveContainers removes the containers that one agent of a cluster has on an engine, with
// their directories, and returns how many it removed. An empty node stands for all agents.
func RemoveContainers(ctx context.Context, c *client.Client, cluster, node string) (removed int, err error) {
	e := NewEngine(c, cluster, node, slog.New(slog.DiscardHandler), measure.Discard())
	only := e.ownFilter()
	if node == "" {
		only = clusterFilter(cluster)
	}
	found, err := c.ContainerList(ctx, engineapi.ListOptions{All: true, Filters: only})
	if err != nil {
		return 0, fmt.Errorf("clean up cluster %s: list containers: %w", cluster, err)
	}
	var ids, paths []string
	for _, one := range found {
		ids, paths = append(ids, one.ID), append(paths, hostPaths(one)...)
	}
	removed, err = container.RemoveAll(ctx, ids, e.remove)
	for _, path := range paths {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return removed, err
}

// hostPaths returns a container's directory and record on this machine.
func hostPaths(c engineapi.Summary) (found []string) {
	for _, m := range c.Mounts {
		if _, ok := container.AttemptIDOfDir(filepath.Base(m.Source)); ok && m.Destination == initwire.Dir && filepath.IsAbs(m.Source) {
			found = append(found, container.RelatedPaths(m.Source)...)
		}
	}
	return found
}
