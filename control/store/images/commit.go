package images

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// commitTries is how many times Retry calls its callback at most.
const commitTries = 3

// Agents fetches files from the live attempts of tasks; see relay.Saves. Each reader has a layer that is compressed
// with gzip or zstd, and is released when its ctx ends.
type Agents interface {
	Changes(ctx context.Context, t *task.Task, since Since) (Changes, error)
	Base(ctx context.Context, t *task.Task) (io.Reader, error)
	Layer(ctx context.Context, t *task.Task, first, end int, to io.Writer) (*ecsv1.LayerPiece, error)
}

// Since tells an agent what it need not send again; see ecsv1.SaveRequest.
type Since struct {
	Layers        []string
	Room, Quota   int64 // in bytes
	OnlyIfChanged bool
}

// Changes reads the new layer of a running task. It is empty if the layers of Since have all the files.
type Changes interface {
	io.Reader
	Base() *ecsv1.SavedBase
	// Freeze and Layers return those fields of ecsv1.SavedPiece, once everything has been read.
	Freeze() int64
	Layers() []string
}

// Committer makes images from the files of running tasks. It is safe for concurrent use.
type Committer struct {
	Images *Service
	Agents Agents
}

// Retry calls save, and calls it again if a blob that the new image needs was deleted together with another image in the meantime.
func Retry(save func() error) (err error) {
	for range commitTries {
		if err = save(); !errors.Is(err, state.ErrLayersMissing) {
			break
		}
	}
	return err
}

// ErrUnchanged means that a task's files equal those of its attempt's last save, or those of its image if the attempt has no save.
var ErrUnchanged = errors.New("the files have not changed")

// Since returns the intact layers of the last recorded save of a task's live attempt. OnlyIfChanged is set unless a part of that
// save is lost, or the state may not know the attempt's image.
func (c *Committer) Since(t *task.Task) Since {
	sn, attempt := c.Images.state.Snapshot(), t.LastAttempt()
	if now := sn.Task(t.ID); now != nil && now.IsLive(attempt) { // another save may have replaced that of t
		t = now
	}
	if t.Saved == nil || t.Saved.Attempt != attempt {
		return Since{OnlyIfChanged: !t.MayHaveNewerImage()}
	}
	image := sn.Images().Blob(t.Owner, t.Saved.Digest)
	if image == nil {
		return Since{}
	}
	since := Since{Layers: image.Layers, Room: api.MaxImageBytes, OnlyIfChanged: !image.Lost}
	var changes int64
	for i, l := range sn.Images().Layers(image) {
		if l == nil || l.Lost {
			return Since{Layers: image.Layers[:i], Room: since.Room}
		}
		since.Room -= countedBytes(sn, l)
		if l.Changes {
			changes += l.Bytes
		}
	}
	// The agent knows only the unpacked sizes. It need not mind the quota if any merge fits well after compression.
	if free, _ := sn.RoomForImages(t.Owner); free/2 < changes {
		since.Quota = max(free, 1)
	}
	return since
}

// Save fetches the changes of a running task, and calls Store. It records no save, unlike package pause.
func (c *Committer) Save(ctx context.Context, t *task.Task) (task.StoredImage, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	since := c.Since(t)
	since.OnlyIfChanged = false
	changes, err := c.Agents.Changes(ctx, t, since)
	if err != nil {
		return task.StoredImage{}, err
	}
	return c.Store(ctx, t, changes)
}

// Store stores the files of a running task as an image of its owner. The image expires unless it is given a name or a task uses it. It does
// not depend on the registry or the node that supplied the task's base image. Service.Ready must have been called. See also Retry.
func (c *Committer) Store(ctx context.Context, t *task.Task, changes Changes) (stored task.StoredImage, err error) {
	image, err := configFor(t, changes.Base())
	if err != nil {
		return stored, err
	}
	var top string
	content := bufio.NewReader(changes)
	if _, err = content.Peek(1); err == nil {
		top, err = c.Images.blobs.putLayer(ctx, t.Owner, content, nil)
	} else if err == io.EOF {
		err = nil
	}
	if err != nil {
		return stored, err
	}
	if image.RootFS.DiffIDs, err = c.allLayers(ctx, t, changes, top); err == nil {
		stored.Platform = image.platform()
		stored.Digest, err = c.Images.putConfig(ctx, t.Owner, image.encode())
	}
	if err != nil {
		c.Images.DropUnused(ctx, t.Owner, top) // repeated failures would otherwise use up the owner's ceiling
	}
	return stored, err
}

// allLayers returns the layers of the new image. top is the one that has just been stored, or empty.
func (c *Committer) allLayers(ctx context.Context, t *task.Task, changes Changes, top string) ([]string, error) {
	own := changes.Layers()
	if len(own) == 0 {
		own = []string{top}
	}
	kept := own
	if top != "" {
		kept = own[:len(own)-1]
	}
	// An agent must not get at other layers of the owner by naming them.
	offered := c.Since(t).Layers
	if top != "" && top != own[len(own)-1] || slices.ContainsFunc(kept, func(digest string) bool { return !slices.Contains(offered, digest) }) {
		return nil, state.ErrLayersMissing
	}
	if missing, err := c.Images.blobs.missing(ctx, t.Owner, kept); err != nil {
		return nil, err
	} else if len(missing) > 0 { // the state now knows that, so the next try does not build on them
		return nil, state.ErrLayersMissing
	}
	below, err := baseImage{c.Images, c.Agents, t, changes.Base()}.layersBelow(ctx, own)
	return append(below, own...), err
}

// configFor returns the configuration of the new image, without its layers.
func configFor(t *task.Task, base *ecsv1.SavedBase) (image config, err error) {
	if text := base.GetConfig(); len(text) > 0 {
		if err := json.Unmarshal(text, &image.Config); err != nil {
			return image, invalid("the configuration of the task's image cannot be read: %.200s", err)
		}
	}
	image.Config.adopt(&t.Spec)
	image.OS, image.Architecture, _ = strings.Cut(base.GetPlatform(), "/")
	image.Architecture, _, _ = strings.Cut(image.Architecture, "/")
	return image, nil
}
