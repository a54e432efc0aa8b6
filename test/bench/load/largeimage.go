package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ecs/test/fake/layers"
	"ecs/test/images"
)

// largeImageCommand makes this program measure one of imageParts on one kind of engine. It runs in the network
// namespace of the laptop's engine, so that ecsctl and that engine share their loopback, as they do on Linux.
const largeImageCommand = "large-image"

// largeImageRun is the result of one of imageParts on one kind of engine.
type largeImageRun struct {
	Part      string          `json:"part,omitempty"`
	Engine    string          `json:"engine"`
	Image     string          `json:"image"`
	Rows      []largeImageRow `json:"rows"`
	Downloads float64         `json:"downloads_of_each_image,omitempty"`
}

// largeImageRow is one step of ECS beside its peer.
type largeImageRow struct {
	Name        string  `json:"name"`
	ECS         cost    `json:"ecs"`
	Peer        string  `json:"peer"`
	PeerSeconds float64 `json:"peer_s"`
	Wanted      float64 `json:"wanted_ratio,omitempty"`
}

// largeImageJob is the argument of largeImageCommand.
type largeImageJob struct {
	Part     string
	Bin, Dir string
	Port     int
	Laptop   imageHost
	Nodes    []imageHost

	Image, Archive string // the name of the image, and its files as a tar
	Packed, Digest string // that tar with gzip, and the digest of the tar

	Rounds       int // of the short steps
	SettleWithin time.Duration
	// WorkBeforePause is how long the sandbox with periodic saves runs before its first pause.
	WorkBeforePause time.Duration
}

// measureImageParts measures each selected one of imageParts on each selected kind of engine,
// with new engines for the caller and the nodes.
//
// Before each timed step, it runs sync and waits up to 10 s for an idle machine. The first pause saves one new file,
// and is compared with zstd on all cores. The second image has one more tiny layer. A resume includes a command.
func measureImageParts(ctx context.Context, o options, rep *report) error {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	job := largeImageJob{Bin: o.bin, Port: o.port, Image: images.Large, Rounds: 5, SettleWithin: 10 * time.Second}
	if o.quick {
		job.Image, job.Rounds, job.SettleWithin = images.Busybox, 3, 0
	} else {
		job.WorkBeforePause = 20 * time.Second
	}
	for _, part := range imageParts {
		if !o.wants(part.name) {
			continue
		}
		if part.large && job.Packed == "" {
			if err := job.pack(ctx, dir); err != nil {
				return err
			}
		}
		runs := rep.imageRuns(part.name)
		for _, kind := range o.engines {
			if part.currentOnly && kind == "installed" {
				continue
			}
			found, err := job.run(ctx, part, filepath.Join(dir, kind), engineFlags[kind])
			if err != nil {
				return fmt.Errorf("%s on the %s engine: %w", part.name, kind, err)
			}
			*runs = append(*runs, found)
		}
	}
	return nil
}

// engineFlags are those of engineScript for each kind of engine.
var engineFlags = map[string][]string{"installed": {"--installed"}, "current": {"--buildx"}}

func (j *largeImageJob) hosts() []imageHost { return slices.Concat(j.Nodes, []imageHost{j.Laptop}) }

// pack compresses the image once for all engines.
func (j *largeImageJob) pack(ctx context.Context, dir string) (err error) {
	if j.Image == images.Large {
		j.Archive, err = images.LargeArchive(ctx)
	} else {
		j.Archive = filepath.Join(dir, "base.tar")
		files, failed := images.BusyboxTar(ctx)
		err = errors.Join(failed, os.WriteFile(j.Archive, files, 0o600))
	}
	if err != nil {
		return err
	}
	base, err := layers.Read(j.Archive)
	j.Packed, j.Digest = filepath.Join(dir, "base.tar.gz"), base.Digest
	return errors.Join(err, os.WriteFile(j.Packed, base.Gzip, 0o600))
}

// run starts the engines below dir, and runs largeImageCommand.
func (j *largeImageJob) run(ctx context.Context, part imagePart, dir string, flags []string) (largeImageRun, error) {
	var found largeImageRun
	defer os.RemoveAll(dir)
	j.Dir, j.Laptop = dir, imageHost(dir+"/laptop")
	j.Part = part.name
	j.Nodes = make([]imageHost, part.nodes)
	for i := range j.Nodes {
		j.Nodes[i] = imageHost(fmt.Sprint(dir, "/node", i))
	}
	self, errSelf := os.Executable()
	text, err := json.Marshal(j)
	if err := errors.Join(errSelf, err); err != nil {
		return found, err
	}
	err = withHosts(ctx, j.hosts(), flags, func() error {
		child := j.Laptop.command(ctx, self, largeImageCommand, string(text))
		child.Stderr, child.Cancel = os.Stderr, func() error { return child.Process.Signal(os.Interrupt) } // so that it ends its cluster
		out, err := child.Output()
		if err != nil {
			return err
		}
		return json.Unmarshal(out, &found)
	})
	return found, err
}

func (r largeImageRun) print(w *strings.Builder) {
	fmt.Fprintf(w, "%s: the image %s on Engine %s, with the growth of the node's disk and of the object store\n\n",
		r.Part, r.Image, r.Engine)
	t := newTable(w, "step", "rounds", "ECS s", "beside", "s", "ratio", "at most", "node MiB", "store MiB")
	for _, row := range r.Rows {
		wanted := ""
		if row.Wanted > 0 {
			wanted = fmt.Sprint(row.Wanted)
		}
		t.row("%s\t%d\t%.2f\t%s\t%.2f\t%.2f\t%s\t%.2f\t%.2f", row.Name, row.ECS.Rounds, row.ECS.Seconds, row.Peer, row.PeerSeconds,
			row.ECS.Seconds/row.PeerSeconds, wanted, row.ECS.NodeMiB, row.ECS.StoreMiB)
	}
	t.end()
	if r.Downloads == 0 {
		return
	}
	fmt.Fprintf(w, "With %d images and %d tasks of each on %d nodes, an image was downloaded %.2f times. The target is at most 1.5.\n\n",
		spreadImages, spreadTasks, spreadNodes, r.Downloads)
}
