// Package push stores an image in the cluster. It reads and sends only the layers that are missing there.
package push

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ecs/cmd/ecsctl/images/archive"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

const (
	parallel = 3
	// rounds is how often a push is planned. A layer can vanish in between, when a teammate removes an image or prunes.
	rounds = 3
)

// Source is an image whose layers are read only if the cluster lacks them.
type Source struct {
	Names    []string // those that an archive gives it
	Platform string
	Config   []byte
	Layers   []string // the digests in Config
	// Read returns the layers with these digests, and may return others too. They can be read until the next call.
	Read func(ctx context.Context, digests []string) ([]archive.Layer, error)
}

// FromArchive returns the Source for an image of an archive.
func FromArchive(image *archive.Image) Source {
	s := Source{Names: image.Names, Platform: image.Platform, Config: image.Config,
		Read: func(context.Context, []string) ([]archive.Layer, error) { return image.Layers, nil }}
	for _, layer := range image.Layers {
		s.Layers = append(s.Layers, layer.Digest)
	}
	return s
}

// transfer is one push.
type transfer struct {
	console *cli.Console
	client  *api.Client
	image   Source
	zstd    bool            // see api.PushPlan
	sent    map[string]bool // by the digest of a layer
	bytes   atomic.Int64    // compressed
}

// Image stores an image under a name and any further ones, and tells the console what it sends.
func Image(ctx context.Context, console *cli.Console, client *api.Client, image Source, name string, further ...string) (*api.StoredImage, error) {
	if len(image.Config) > api.MaxImageConfig {
		return nil, fmt.Errorf("the image's configuration has more than %s: shorten its labels, variables or commands", cli.BytesText(api.MaxImageConfig))
	}
	t := &transfer{console: console, client: client, image: image, sent: map[string]bool{}}
	stored, err := t.storeAs(ctx, name)
	if err != nil {
		return nil, err
	}
	all := len(slices.Compact(slices.Sorted(slices.Values(image.Layers))))
	console.Say("sent %s (%s); the cluster already had %d", cli.Count(len(t.sent), "layer"), cli.BytesText(t.bytes.Load()), all-len(t.sent))
	// Another push may take the first name at any time, and the layers then go. So each name may have to send them again.
	for _, name := range further {
		if _, err := t.storeAs(ctx, name); err != nil {
			return nil, fmt.Errorf("the image is stored, but not as %s: %w", name, err)
		}
		console.Say("it also runs as %s", name)
	}
	return stored, nil
}

func (t *transfer) storeAs(ctx context.Context, name string) (*api.StoredImage, error) {
	for round := 1; ; round++ {
		plan, err := t.client.PlanPush(ctx, api.PushRequest{Name: name, Platform: t.image.Platform, Layers: t.image.Layers})
		if err != nil {
			return nil, err
		}
		t.zstd = plan.Zstd
		if err := t.sendAll(ctx, plan.Missing); err != nil {
			return nil, err
		}
		stored, err := t.client.StoreImage(ctx, name, t.image.Config)
		if round == rounds || !errors.Is(err, &api.Problem{Code: api.CodeLayersMissing}) {
			return stored, err
		}
	}
}

func (t *transfer) sendAll(ctx context.Context, digests []string) error {
	if len(digests) == 0 {
		return nil
	}
	read, err := t.image.Read(ctx, digests)
	if err != nil {
		return err
	}
	var layers []archive.Layer
	var total int64
	for _, digest := range digests {
		at := slices.IndexFunc(read, func(l archive.Layer) bool { return l.Digest == digest && !l.Omitted() })
		if at < 0 {
			return fmt.Errorf("the saved image lacks the layer %s. Docker's containerd store can leave out a layer that it first got with another image: "+
				"push that image first, or remove both from Docker and pull or build this one again", digest)
		}
		layers, total = append(layers, read[at]), total+read[at].Size()
		t.sent[digest] = true
	}
	slices.SortStableFunc(layers, func(a, b archive.Layer) int { return cmp.Compare(b.Size(), a.Size()) }) // the largest decides when the push ends
	what := "sending " + cli.Count(len(layers), "layer")
	if !t.console.ShowsStatus() {
		t.console.Say("%s", what)
	}
	return progress.Copy(t.console.Status, what, total, io.Discard, func(meter io.Writer) error {
		sending, ctx := errgroup.WithContext(ctx)
		sending.SetLimit(parallel)
		for _, layer := range layers {
			sending.Go(func() error { return t.send(ctx, layer, meter) })
		}
		return sending.Wait()
	})
}

func (t *transfer) send(ctx context.Context, layer archive.Layer, meter io.Writer) error {
	read, written := &tally{news: meter}, &tally{news: io.Discard}
	err := t.client.PushLayer(ctx, layer.Digest, func(w io.Writer) error {
		read.bytes, written.bytes = 0, 0
		return layer.WriteCompressed(io.MultiWriter(w, written), read, t.zstd)
	})
	if err != nil {
		return fmt.Errorf("layer %.19s: %w", layer.Digest, err)
	}
	t.bytes.Add(written.bytes)
	return nil
}

// tally counts the bytes of one try, and passes on those that no earlier try has reached.
type tally struct {
	news           io.Writer
	bytes, reached int64
}

// Write implements io.Writer.
func (t *tally) Write(p []byte) (int, error) {
	old := min(t.reached-t.bytes, int64(len(p)))
	t.bytes += int64(len(p))
	t.reached = max(t.reached, t.bytes)
	_, err := t.news.Write(p[old:])
	return len(p), err
}
