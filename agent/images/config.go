package images

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	goruntime "runtime"

	"github.com/armon/go-metrics"

	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/internal/localimage"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// Config holds the settings of New.
type Config struct {
	Store runtime.ImageStore
	// Direct starts containers without Docker Engine, from layers that the agent unpacks itself. If Direct is nil, the
	// agent unpacks nothing, and all images go into the engine.
	Direct Direct
	// Blobs reads the images in the cluster's object store. It may be nil if the agent is never asked for such an
	// image.
	Blobs Blobs
	// Repository is the repository name under which this agent tags the images that it loads into the engine. It has
	// the form "ecs.internal/agents/<cluster hash>/<node hash>" (see docker.StoredRepository).
	Repository string
	// DropPartial frees the partial layers that cancelled pulls have left on the engine. It is optional.
	DropPartial func(context.Context) error
	// DefaultRegistry replaces Docker Hub for image names without a registry. The name "xubuntu:latest" then means
	// <DefaultRegistry>/xubuntu:latest, without Docker Hub's prefix "library/". The default is docker.io.
	DefaultRegistry string
	// Insecure lists registries ("host" or "host:port") that need neither a valid certificate nor TLS. Registries on
	// loopback addresses and the engine's insecure-registries are treated the same way without being listed.
	Insecure []string
	// Local names the images in the engine that tasks may run. All others that the agent has not fetched count as
	// absent.
	Local localimage.Names
	// Platform is the platform that images must have, such as "linux/amd64". The default is Linux on this machine's
	// architecture.
	Platform string
	// Concurrency is how many images the node pulls at once for the tasks of one owner. The default is 2, because more
	// pulls would only compete for the disk. The limit for all owners together is four times Concurrency.
	Concurrency int
	// MaxBytes is the maximum total size of an image's compressed layers. The default is 16 GiB. A negative value means
	// that there is no limit.
	MaxBytes int64
	// CacheBytes limits the total size of the downloaded images that are not in use. If CacheBytes is 0, only the free
	// disk space limits their size.
	CacheBytes int64
	// Dir is the directory that stores the list of images and the checksums of their layers. The checksums are used to
	// detect damaged layers. If Dir is "", the list and the checksums are lost when the agent restarts.
	Dir string
	// Disk is asked to reserve disk space before each download. If it is nil, the disk is assumed to have enough space.
	Disk *disk.Manager
	// Dial, if it is set, opens the connections to registries. Tests use it to avoid the real network.
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	Log     *slog.Logger
	Metrics *metrics.Metrics
}

func (c Config) withDefaults() Config {
	if c.DefaultRegistry == registry.DockerHub || c.DefaultRegistry == "index."+registry.DockerHub {
		c.DefaultRegistry = ""
	}
	if c.Direct == nil {
		c.Direct = engineOnly{unpackstore.New(c.Log)}
	}
	if c.DropPartial == nil {
		c.DropPartial = func(context.Context) error { return nil }
	}
	c.Repository = cmp.Or(c.Repository, task.StoredImagePrefix+"agent")
	c.Platform = cmp.Or(c.Platform, "linux/"+goruntime.GOARCH)
	if c.Concurrency <= 0 {
		c.Concurrency = 2
	}
	c.MaxBytes = cmp.Or(c.MaxBytes, 16<<30)
	return c
}

// Direct is a container runtime that can start containers without Docker. direct.Runtime implements it.
type Direct interface {
	Layers() *unpackstore.Store
	RunsUnpacked(ctx context.Context, s task.Shape) (bool, error)
}

// engineOnly implements Direct for a node on which Docker starts all containers.
type engineOnly struct{ empty *unpackstore.Store }

func (e engineOnly) Layers() *unpackstore.Store                           { return e.empty }
func (engineOnly) RunsUnpacked(context.Context, task.Shape) (bool, error) { return false, nil }
