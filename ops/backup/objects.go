package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/pki/seal"
)

// NeedsStore reports whether the backup refers to any object.
func (c *Contents) NeedsStore() bool { return objects.Needed(c.State) }

// Layers is the result of CheckLayers.
type Layers struct {
	Images, Paused int      // how many images and paused sandboxes the backup has
	Broken         []string // describes each image, sandbox, task and batch that lacks a layer
	Unasked        bool     // a layer is missing that only pauses by default have had
}

// DescribeBroken names what lacks a layer, one on each line.
func (l Layers) DescribeBroken() string {
	text := "layers of these are missing or damaged in the object store:\n  " + strings.Join(l.Broken, "\n  ")
	if l.Unasked {
		text += "\nIf a sandbox that was paused by default has ended since, its files are gone, " +
			"because only the newest backup in the store keeps those"
	}
	return text
}

// CheckLayers finds what is not whole in a store. With read it verifies the checksums of all layers. Otherwise it only looks them up.
func (c *Contents) CheckLayers(ctx context.Context, store objectstore.Store, read bool) (found Layers, _ error) {
	lost, err := objects.Verifier{Store: store, State: c.State}.LostBlobs(ctx, read)
	if err != nil {
		return found, err
	}
	images := c.State.Images()
	unnamed := maps.Clone(lost)
	check := func(what, owner, digest string) {
		image := images.Blob(owner, digest)
		if image == nil {
			return
		}
		broken := false
		for _, b := range append(images.Layers(image), image) {
			broken = broken || lost[b.ID]
			found.Unasked = found.Unasked || lost[b.ID] && b.Unasked
			delete(unnamed, b.ID)
		}
		if broken {
			found.Broken = append(found.Broken, fmt.Sprintf("%s (owner %s)", what, owner))
		}
	}
	for n := range images.NamesFrom("", "") {
		found.Images++
		check("the image "+n.Name, n.Owner, n.Digest)
	}
	for t := range c.State.Unfinished() {
		switch {
		case t.Paused != nil:
			found.Paused++
			check("the paused sandbox "+string(t.ID), t.Owner, t.Saved.Digest)
		case t.Saved != nil:
			check("the saved files of sandbox "+string(t.ID), t.Owner, t.Saved.Digest)
		case t.Batch == "":
			check("the image of task "+string(t.ID), t.Owner, t.Spec.Stored.Digest)
		}
	}
	for b := range c.State.Batches() {
		if !b.Finished() {
			check("the image of batch "+string(b.ID()), b.Template.Owner, b.Template.Spec.Stored.Digest)
		}
	}
	// A layer may have another user, such as the image with which a sandbox has started.
	for _, id := range slices.Sorted(maps.Keys(unnamed)) {
		owner := images.BlobByID(id).Owner
		found.Broken = append(found.Broken, fmt.Sprintf("the image that has the layer %s (owner %s)", id, owner))
	}
	return found, nil
}

// CheckResults checks the stored results and input files, and reads up to limit bytes of them; see
// objects.Verifier.CheckStreams.
func (c *Contents) CheckResults(ctx context.Context, store objectstore.Store, limit int64) (objects.Streams, error) {
	box, err := seal.NewBox(c.seal)
	if err != nil {
		return objects.Streams{}, err
	}
	return objects.Verifier{Store: store, State: c.State}.CheckStreams(ctx, box, limit)
}
