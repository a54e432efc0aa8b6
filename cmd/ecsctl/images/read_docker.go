package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/images/archive"
	"ecs/cmd/ecsctl/images/docker"
	"ecs/cmd/ecsctl/images/loopback"
	"ecs/cmd/ecsctl/images/push"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

func (r reader) fromDocker(ctx context.Context, name string) error {
	program, err := docker.Find()
	if err != nil {
		return err
	}
	if !strings.Contains(name, ":") && !likeImageID().MatchString(name) {
		name += ":latest" // Docker would also take a name such as "db" for the beginning of any image's id
	}
	image, err := program.Inspect(ctx, name)
	if errors.Is(err, docker.ErrNoImage) {
		built, notBuilt := program.Inspect(ctx, api.StoredImagePrefix+name) // as ecsctl build has tagged it
		if notBuilt != nil {
			return fmt.Errorf("%w: `docker images` lists them, `docker pull` gets one, and --input FILE reads an archive", err)
		}
		image, err = built, nil
	}
	if err != nil {
		return err
	}
	return r.fromEngine(ctx, program, image)
}

func (r reader) fromEngine(ctx context.Context, program docker.Program, image docker.Image) error {
	best := slices.IndexFunc(r.platforms, func(p string) bool { return program.MayHave(ctx, image, p) })
	if len(r.platforms) > 0 && best < 0 {
		return &archive.PlatformError{Have: []string{image.Platform}, Want: r.platforms}
	}
	e := &engineImage{reader: r, program: program, image: image, spool: archive.Spool{Dir: r.Vars.Get("TMPDIR")}}
	defer e.close()
	if image.Config != nil && best >= 0 && r.platforms[best] == image.Platform {
		return r.use(push.Source{Platform: image.Platform, Config: image.Config, Layers: image.Layers, Read: e.layers})
	}
	// Only the archive shows all platforms of the image.
	if err := e.save(ctx); err != nil {
		return err
	}
	return r.choose(e.saved, "")
}

// engineImage reads layers of an image from the caller's Docker once they are needed.
type engineImage struct {
	reader
	program docker.Program
	image   docker.Image
	spool   archive.Spool
	saved   *archive.Archive // nil until save has run
}

// layers implements push.Source.Read.
func (e *engineImage) layers(ctx context.Context, digests []string) (layers []archive.Layer, err error) {
	if e.saved == nil {
		if slices.ContainsFunc(e.image.Layers, func(l string) bool { return !slices.Contains(digests, l) }) {
			if layers, err := e.only(ctx, digests); err == nil {
				return layers, nil
			}
			e.spool.Close()
		}
		if err := e.save(ctx); err != nil {
			return nil, err
		}
	}
	images, err := e.saved.Images()
	for _, image := range images {
		layers = append(layers, image.Layers...)
	}
	return layers, err
}

// only reads some layers without the rest of the image, which not every engine allows.
func (e *engineImage) only(ctx context.Context, digests []string) (layers []archive.Layer, err error) {
	err = progress.Copy(e.Status, "reading the new layers", 0, io.Discard, func(meter io.Writer) (err error) {
		layers, err = loopback.Read(ctx, loopback.Request{Host: e.program.Host(ctx), Image: e.image.ID, Layers: digests, Into: &e.spool, Progress: meter})
		return err
	})
	return layers, err
}

func (e *engineImage) save(ctx context.Context) error {
	return e.program.Save(ctx, e.image, func(from io.Reader) (err error) {
		e.saved, err = e.copy(from)
		return err
	})
}

func (e *engineImage) close() {
	if e.spool.Close(); e.saved != nil {
		e.saved.Close()
	}
}
