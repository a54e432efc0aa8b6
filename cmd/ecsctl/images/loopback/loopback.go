// Package loopback reads single layers of an image from the classic image store of a Docker Engine on this machine.
//
// The engine has no call for that, and docker save writes all layers. So this package serves a registry on loopback for a
// moment, has the engine push the image to it, and ends the push once the wanted layers have arrived. No push is
// ever completed, so the engine records no digest name for the image.
//
// The name of the repository is the registry's only secret. That is why this package uses the engine's API: other users
// of the machine can see the arguments of the docker program.
package loopback

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"ecs/cmd/ecsctl/images/archive"
)

// tagTimeout limits the calls that add and remove the temporary tag, which an interruption does not end.
const tagTimeout = 30 * time.Second

var (
	errElsewhere  = errors.New("the engine does not share this machine's loopback")
	errContainerd = errors.New("the engine has the containerd image store")
	errNoTag      = errors.New("the image has no tag, so the engine would remove it together with the temporary one")
	errPushEnded  = errors.New("the push has ended without the wanted layers")
)

// Request names the layers to read.
type Request struct {
	Host     string   // the engine's address, as in DOCKER_HOST
	Image    string   // the image's id
	Layers   []string // at least one, by the digests of their uncompressed tars
	Into     *archive.Spool
	Progress io.Writer // gets the bytes that arrive, from several goroutines
}

// Read returns the requested layers. Any error means that the caller should use docker save: the engine may be
// unable to reach this process, or a push may be the slower way.
func Read(ctx context.Context, q Request) ([]archive.Layer, error) {
	if runtime.GOOS != "linux" || !strings.HasPrefix(q.Host, "unix://") {
		return nil, errElsewhere
	}
	engine, err := client.NewClientWithOpts(client.WithHost(q.Host), client.WithAPIVersionNegotiation())
	if err != nil {
		return nil, err
	}
	defer engine.Close()
	info, err := engine.Info(ctx)
	if err != nil {
		return nil, err
	}
	if !sharesLoopback(info) {
		return nil, errElsewhere
	}
	s := &source{Request: q, engine: engine}
	if s.image, err = engine.ImageInspect(ctx, q.Image); err != nil {
		return nil, err
	}
	switch {
	case len(s.image.RepoTags) == 0:
		return nil, errNoTag
	case slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}):
		return nil, errContainerd
	}
	return s.topLayers(ctx)
}

// sharesLoopback is false for Docker Desktop, for a socket that is forwarded or mounted into a container, and for
// rootless engines. They must not even try, because a stranger could listen at the same port of their loopback.
// It is also false for Podman, the only engine with the driver "overlay", which insists on TLS.
func sharesLoopback(info system.Info) bool {
	name, _ := os.Hostname() // an empty name matches no engine
	return info.Name == name && info.Driver != "overlay" && !slices.Contains(info.SecurityOptions, "name=rootless")
}

// source is an image in an engine.
type source struct {
	Request
	engine *client.Client
	image  image.InspectResponse
}

// event is a message about the progress of a push.
type event struct {
	ID             string // the first digits of a layer's digest
	Status, Error  string
	ProgressDetail struct{ Total int64 }
}

// push has the engine push the image under a temporary name, until ctx ends or an error occurs. It never returns nil.
func (s *source) push(ctx context.Context, name string, observe func(event) error) error {
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tagTimeout)
		defer cancel()
		_, _ = s.engine.ImageRemove(ctx, name, image.RemoveOptions{}) // the tag may not have been made
	}()
	tagging, cancel := context.WithTimeout(context.WithoutCancel(ctx), tagTimeout)
	defer cancel()
	if err := s.engine.ImageTag(tagging, s.Image, name); err != nil {
		return err
	}
	const noLogin = "e30=" // {} in base64; older engines refuse a push without the header
	events, err := s.engine.ImagePush(ctx, name, image.PushOptions{RegistryAuth: noLogin})
	if err != nil {
		return err
	}
	defer events.Close()
	for decoder := json.NewDecoder(events); err == nil; {
		var e event
		switch {
		case decoder.Decode(&e) != nil:
			err = errPushEnded
		case e.Error != "" || strings.HasPrefix(e.Status, "Retrying"): // the engine would go on trying for a minute
			err = fmt.Errorf("%w: %s%s", errPushEnded, e.Error, e.Status)
		default:
			err = observe(e)
		}
	}
	return err
}
