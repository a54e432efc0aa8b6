package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/images/archive"
	"ecs/cmd/ecsctl/images/content"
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
	// Only the image's index shows all of its platforms.
	e.openBlobs(ctx)
	if e.variants == nil {
		if err := e.save(ctx); err != nil {
			return err
		}
	}
	return r.choose(e.variants, "")
}

// engineImage reads layers of an image from the caller's Docker once they are needed. The containerd image store serves
// single layers. An engine on this machine with the classic store can push the top layers to a loopback registry. With
// any other engine, docker save exports the whole image.
type engineImage struct {
	reader
	program docker.Program
	image   docker.Image

	variants []*archive.Image // one for each platform; nil until openBlobs or save has succeeded
	blobs    *content.Store   // nil unless openBlobs has succeeded
	spool    archive.Spool
	saved    *archive.Archive // nil until save has run
}

// layers implements push.Source.Read.
func (e *engineImage) layers(ctx context.Context, digests []string) (layers []archive.Layer, err error) {
	e.openBlobs(ctx)
	if e.variants == nil {
		if slices.ContainsFunc(e.image.Layers, func(l string) bool { return !slices.Contains(digests, l) }) {
			if layers, err := e.throughLoopback(ctx, digests); err == nil {
				return layers, nil
			}
			e.spool.Close()
		}
		if err := e.save(ctx); err != nil {
			return nil, err
		}
	}
	for _, variant := range e.variants {
		layers = append(layers, variant.Layers...)
	}
	return layers, nil
}

// openBlobs looks for the image in the containerd store, where its id is the digest of its index or manifest.
// A failure is not reported, because docker save then either works or says what is wrong.
func (e *engineImage) openBlobs(ctx context.Context) {
	if e.image.Classic || e.variants != nil {
		return
	}
	blobs, err := content.New(e.program.Dial)
	if err != nil {
		return
	}
	variants, err := archive.ImagesOfBlobs(e.image.ID, func(digest string) (*io.SectionReader, error) {
		return blobs.Open(ctx, digest)
	})
	if err != nil || len(variants) == 0 {
		blobs.Close() // Otherwise it would keep trying to connect.
		return
	}
	e.blobs = blobs
	e.variants = variants
}

// throughLoopback reads some layers from the classic store without the rest of the image.
func (e *engineImage) throughLoopback(ctx context.Context, digests []string) (layers []archive.Layer, err error) {
	request := loopback.Request{Host: e.program.Host(ctx), Image: e.image.ID, Layers: digests, Into: &e.spool}
	err = progress.Copy(e.Status, "reading the new layers", 0, io.Discard, func(meter io.Writer) (err error) {
		request.Progress = meter
		layers, err = loopback.Read(ctx, request)
		return err
	})
	return layers, err
}

func (e *engineImage) save(ctx context.Context) error {
	err := e.program.Save(ctx, e.image, func(from io.Reader) (err error) {
		e.saved, err = e.copy(from)
		return err
	})
	if err != nil {
		return err
	}
	e.variants, err = e.saved.Images()
	return err
}

func (e *engineImage) close() {
	e.spool.Close()
	if e.blobs != nil {
		e.blobs.Close()
	}
	if e.saved != nil {
		e.saved.Close()
	}
}
