package images

import (
	"cmp"
	"context"
	"log/slog"
	goruntime "runtime"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
)

// Config holds the settings of New.
type Config struct {
	Store runtime.ImageStore
	// Direct is optional. If it is nil, the engine pulls or loads all images.
	Direct Direct
	// DropPartial frees the partial layers that cancelled pulls have left on the engine. It is optional.
	DropPartial func(context.Context) error
	// DefaultRegistry replaces Docker Hub for names without a registry: "xubuntu:latest"
	// then means <DefaultRegistry>/xubuntu:latest, without the "library/" that only
	// Docker Hub has. Empty: docker.io.
	DefaultRegistry string
	// Insecure lists registries ("host" or "host:port") that need neither a valid certificate nor TLS. Registries on
	// loopback addresses and the engine's insecure-registries are treated the same way without being listed.
	Insecure []string
	// DenyLocal disables the use of local images: the registry is asked for every image.
	DenyLocal bool
	// Platform is the platform that images must have. Default: linux/ and this machine's
	// architecture.
	Platform string
	// Concurrency is how many pulls of one owner run at once. The default is 2, because more pulls would only compete
	// for the engine's disk. All owners together may run four times as many pulls.
	Concurrency int
	// MaxBytes is the maximum total size of an image's compressed layers. The default is 16 GiB. A negative value means
	// that there is no limit.
	MaxBytes int64
	// StallAfter is how long a pull may go without receiving data. Default 60 s.
	StallAfter time.Duration
	// CacheBytes limits the total size of the pulled and stored images that are not in use. If it is 0, only the free
	// disk space limits their size.
	CacheBytes int64
	// CacheFile is the path of the list of pulled images. LayersFile is the path of the file in which package damage
	// keeps its measurements.
	CacheFile, LayersFile string
	// Disk grants the space for downloads. If it is nil, the disk is assumed to have enough space.
	Disk *disk.Manager
	// Stored holds the settings for stored images, which are the images in the cluster's object store.
	Stored StoredConfig
	// AnswerWithin is how long a registry may take to respond. Default 10 s.
	AnswerWithin time.Duration
	Log          *slog.Logger
	Metrics      *metrics.Metrics
}

func (c Config) withDefaults() Config {
	if c.DefaultRegistry == dockerHub {
		c.DefaultRegistry = ""
	}
	if c.Direct == nil {
		c.Direct = engineOnly{unpackstore.New(c.Log)}
	}
	c.Platform = cmp.Or(c.Platform, "linux/"+goruntime.GOARCH)
	if c.Concurrency <= 0 {
		c.Concurrency = 2
	}
	c.MaxBytes = cmp.Or(c.MaxBytes, 16<<30)
	if c.StallAfter <= 0 {
		c.StallAfter = time.Minute
	}
	if c.AnswerWithin <= 0 {
		c.AnswerWithin = 10 * time.Second
	}
	return c
}
