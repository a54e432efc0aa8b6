package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/images/archive"
	"ecs/cmd/ecsctl/images/docker"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/proto/api"
)

// reader gets an image from a file or from Docker.
type reader struct {
	*cli.Env
	platforms []string                   // as for archive.Choose
	use       func(*archive.Image) error // the image can be read until it returns
}

// fromFile reads an archive; "-" is stdin. name chooses among several images.
func (r reader) fromFile(ctx context.Context, path, name string) error {
	from := r.Stdin
	if path != "-" {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return errors.New("this is a directory: build its Dockerfile with `ecsctl build -t NAME DIRECTORY`, " +
				"or send an OCI layout with `tar -C DIRECTORY -cf - . | ecsctl images push --input -`")
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		from = file
	}
	var saved *archive.Archive
	var err error
	switch file, ok := from.(*os.File); {
	case terminal.Of(from) != nil:
		return cli.Usagef("an archive cannot be read from a terminal: name its file, or send it through a pipe")
	case ok && archive.InPlace(file):
		saved, err = archive.Open(file)
	default:
		saved, err = r.copy(terminal.Reader(ctx, from))
	}
	if err != nil {
		return err
	}
	defer saved.Close()
	return r.choose(saved, name)
}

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
	return r.save(ctx, program, image)
}

func (r reader) save(ctx context.Context, program docker.Program, image docker.Image) error {
	if len(r.platforms) > 0 && !slices.ContainsFunc(r.platforms, func(p string) bool { return program.MayHave(ctx, image, p) }) {
		return &archive.PlatformError{Have: []string{image.Platform}, Want: r.platforms}
	}
	var saved *archive.Archive
	err := program.Save(ctx, image, func(from io.Reader) (err error) {
		saved, err = r.copy(from)
		return err
	})
	if saved != nil {
		defer saved.Close()
	}
	if err != nil {
		return err
	}
	return r.choose(saved, "")
}

func (r reader) copy(from io.Reader) (saved *archive.Archive, err error) {
	err = progress.Copy(r.Status, "reading the image", 0, io.Discard, func(meter io.Writer) (err error) {
		saved, err = archive.Copy(io.TeeReader(from, meter), r.Vars.Get("TMPDIR"))
		return err
	})
	return saved, err
}

func (r reader) choose(saved *archive.Archive, name string) error {
	images, err := saved.Images()
	if err != nil {
		return err
	}
	image, err := archive.Choose(images, name, r.platforms)
	if err != nil {
		return err
	}
	if len(r.platforms) == 0 {
		r.Say("warning: the cluster has no agent at the moment, and the image will only run on %s; --platform chooses another", cli.Cell(image.Platform))
	}
	return r.use(image)
}
