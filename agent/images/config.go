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
	// Direct starts containers without Docker Engine, from layers that the agent unpacks itself. If Direct is nil, the
	// agent unpacks nothing, and all images go into the engine.
	Direct Direct
	// DropPartial frees the partial layers that cancelled pulls have left on the engine. It is optional.
	DropPartial func(context.Context) error
	// DefaultRegistry replaces Docker Hub for image names without a registry. The name "xubuntu:latest" then means
	// <DefaultRegistry>/xubuntu:latest, without Docker Hub's prefix "library/". The default is docker.io.
	DefaultRegistry string
	// Insecure lists registries ("host" or "host:port") that need neither a valid certificate nor TLS. Registries on
	// loopback addresses and the engine's insecure-registries are treated the same way without being listed.
	Insecure []string
	// DenyLocal keeps tasks from using images that an operator has built or tagged on the node. The registry is then
	// asked for every image.
	DenyLocal bool
	// Platform is the platform that images must have, such as "linux/amd64". The default is Linux on this machine's
	// architecture.
	Platform string
	// Concurrency is how many images the node pulls at once for the tasks of one owner. The default is 2, because more
	// pulls would only compete for the disk. The limit for all owners together is four times Concurrency.
	Concurrency int
	// MaxBytes is the maximum total size of an image's compressed layers. The default is 16 GiB. A negative value means
	// that there is no limit.
	MaxBytes int64
	// StallAfter is how long a pull may go without receiving data. The default is one minute.
	StallAfter time.Duration
	// CacheBytes limits the total size of the downloaded images that are not in use. If CacheBytes is 0, only the free
	// disk space limits their size.
	CacheBytes int64
	// CacheFile is the path of the file that lists the pulled images. LayersFile is the path of the file that holds the
	// checksums with which damaged layers are detected.
	CacheFile, LayersFile string
	// Disk is asked to reserve disk space before each download. If it is nil, the disk is assumed to have enough space.
	Disk *disk.Manager
	// Stored holds the settings for stored images, which are the images in the cluster's object store.
	Stored StoredConfig
	// AnswerWithin is how long a registry may take to respond. The default is 10 seconds.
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
