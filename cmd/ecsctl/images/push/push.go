// Package push stores an image of an archive in the cluster. It sends only the layers that are missing there.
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

// transfer is one push.
type transfer struct {
	console *cli.Console
	client  *api.Client
	image   *archive.Image
	sent    map[string]bool // by the digest of a layer
	bytes   atomic.Int64    // compressed
}

// Image stores an image under a name, and tells the console what it sends.
func Image(ctx context.Context, console *cli.Console, client *api.Client, image *archive.Image, name string) (*api.StoredImage, error) {
	if len(image.Config) > api.MaxImageConfig {
		return nil, fmt.Errorf("the image's configuration has more than %s: shorten its labels, variables or commands", cli.BytesText(api.MaxImageConfig))
	}
	t := &transfer{console: console, client: client, image: image, sent: map[string]bool{}}
	request := api.PushRequest{Name: name, Platform: image.Platform}
	for _, layer := range image.Layers {
		request.Layers = append(request.Layers, layer.Digest)
	}
	for round := 1; ; round++ {
		plan, err := client.PlanPush(ctx, request)
		if err != nil {
			return nil, err
		}
		if err := t.sendAll(ctx, plan.Missing); err != nil {
			return nil, err
		}
		stored, err := client.StoreImage(ctx, name, image.Config)
		if err == nil {
			all := len(slices.Compact(slices.Sorted(slices.Values(request.Layers))))
			console.Say("sent %s (%s); the cluster already had %d", cli.Count(len(t.sent), "layer"), cli.BytesText(t.bytes.Load()), all-len(t.sent))
		}
		if round == rounds || !errors.Is(err, &api.Problem{Code: api.CodeLayersMissing}) {
			return stored, err
		}
	}
}

func (t *transfer) sendAll(ctx context.Context, digests []string) error {
	if len(digests) == 0 {
		return nil
	}
	var layers []archive.Layer
	var total int64
	for _, digest := range digests {
		at := slices.IndexFunc(t.image.Layers, func(l archive.Layer) bool { return l.Digest == digest && !l.Omitted() })
		if at < 0 {
			return fmt.Errorf("the saved image lacks the layer %s. Docker's containerd store can leave out a layer that it first got with another image: "+
				"push that image first, or remove both from Docker and pull or build this one again", digest)
		}
		layers, total = append(layers, t.image.Layers[at]), total+t.image.Layers[at].Size()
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
		return layer.WriteGzip(io.MultiWriter(w, written), read)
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
