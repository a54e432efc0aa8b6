package images

import (
	"context"
	"errors"
	"io"
	"os"

	"ecs/cmd/ecsctl/images/archive"
	"ecs/cmd/ecsctl/images/push"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/cmd/ecsctl/internal/terminal"
)

// reader gets an image from a file or from Docker.
type reader struct {
	*cli.Env
	platforms []string                // as for archive.Choose
	use       func(push.Source) error // the image can be read until it returns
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
	images, err := saved.Images()
	if err != nil {
		return err
	}
	return r.choose(images, name)
}

func (r reader) copy(from io.Reader) (saved *archive.Archive, err error) {
	err = progress.Copy(r.Status, "reading the image", 0, io.Discard, func(meter io.Writer) (err error) {
		saved, err = archive.Copy(io.TeeReader(from, meter), r.Vars.Get("TMPDIR"))
		return err
	})
	return saved, err
}

func (r reader) choose(images []*archive.Image, name string) error {
	image, err := archive.Choose(images, name, r.platforms)
	if err != nil {
		return err
	}
	if len(r.platforms) == 0 {
		r.Say("warning: the cluster has no agent at the moment, and the image will only run on %s; --platform chooses another", cli.Cell(image.Platform))
	}
	return r.use(push.FromArchive(image))
}
