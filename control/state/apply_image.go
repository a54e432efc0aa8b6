package state

import (
	"bytes"
	"cmp"
	"fmt"
	"math"

	"ecs/internal/access"
	"ecs/internal/task"
)

// Limits on the records of images and logins. Apply depends on them.
const (
	// imageRecordsBytes is the memory that the blobs and names of all owners share; see package shares.
	imageRecordsBytes = 256 << 20
	imageRecordBytes  = 1 << 10
	// MaxLogins is how many logins an owner can store.
	MaxLogins = 100
)

// BeginBlob announces an upload before its first object is written, because the leader deletes the folders that the
// state does not know.
type BeginBlob struct{ ID, Owner string }

// FinishBlob completes an upload. If the owner has the same content already, the upload is removed instead. A
// configuration is refused unless the owner has all its layers.
type FinishBlob struct{ Blob Blob }

// ForgetBlobs removes those of the blobs that are unused. With OnlyUploads, complete blobs stay.
type ForgetBlobs struct {
	IDs         []string
	OnlyUploads bool
}

// LoseBlob sets Blob.Lost.
type LoseBlob struct{ ID string }

// FindBlob clears Blob.Lost.
type FindBlob struct{ ID string }

// NameImage gives a name to an image, and takes it from the one that had it.
type NameImage struct{ ImageName }

// RemoveImage removes a name.
type RemoveImage struct{ Owner, Name string }

// SetLogin stores a login, or removes it if Sealed is empty.
type SetLogin struct{ Login }

// ErrLayersMissing refuses an image of which the owner lacks a part.
var ErrLayersMissing = &task.Error{Code: task.CodeLayersMissing, Message: "a part of the image was not sent, or was removed in the meantime: send the image again"}

func (cmd BeginBlob) apply(c *change) Outcome {
	switch {
	case cmd.ID == "":
		return refuse(task.CodeBadRequest, "a blob needs an id")
	case c.images.current().BlobByID(cmd.ID) != nil:
		return Outcome{Existed: true}
	}
	if err := c.images.refuseRecord(cmd.Owner); err != nil {
		return Outcome{Err: err}
	}
	c.addBlob(&Blob{ID: cmd.ID, Owner: cmd.Owner, ChangedAt: c.now})
	return Outcome{}
}

func (cmd FinishBlob) apply(c *change) Outcome {
	b, all := cmd.Blob, c.images.current()
	upload, same := all.BlobByID(b.ID), all.Blob(b.Owner, b.Digest)
	switch {
	case b.Digest == "" || b.Bytes < 0 || same != nil && same.isImage() != b.isImage():
		return refuse(task.CodeBadRequest, "the blob is malformed")
	case same != nil && (!same.Lost || same == upload):
		if upload != nil && upload.Digest == "" && same.Unused() { // it is still wanted, so it expires later
			renewed := *same
			renewed.ChangedAt = c.now
			c.images.put(&renewed)
		}
		ForgetBlobs{IDs: []string{b.ID}, OnlyUploads: true}.apply(c)
		return Outcome{Existed: true}
	case upload == nil || upload.Owner != b.Owner || upload.Digest != "" || !all.hasLayersOf(&b):
		return Outcome{Err: ErrLayersMissing}
	}
	b.ChangedAt, b.Lost, b.uses, b.added = c.now, false, 0, 0
	if c.logVersion >= LogVersionBackups {
		b.added = c.index
	}
	b.Unasked, b.AskedLayers, b.askedUses = b.Unasked && c.logVersion >= LogVersionDefaultPauses, 0, 0
	if same != nil {
		b.uses, b.askedUses, b.Unasked, b.AskedLayers = same.uses, same.askedUses, same.Unasked, same.AskedLayers
	} else if err := c.refuseBytes(&b); err != nil && !b.Unasked {
		return Outcome{Err: err}
	}
	c.images.countMemory(b.Owner, -upload.memory())
	c.addBlob(&b)
	if same != nil {
		c.removeBlob(same)
	}
	return Outcome{}
}

func (x Images) hasLayersOf(image *Blob) bool {
	for _, layer := range x.Layers(image) {
		if layer == nil || layer.isImage() {
			return false
		}
	}
	return true
}

// RoomForImages returns how many more bytes of images an owner may store, and the error with which more are refused.
func (sn *Snapshot) RoomForImages(owner string) (bytes int64, refusal error) {
	return roomForImages(owner, sn.StoredBy(owner), sn.CeilingsOf(owner))
}

// roomForImages leaves the last byte free, because an owner that has reached its ceiling could not run the image.
func roomForImages(owner string, stored int64, limits *access.Ceilings) (bytes int64, refusal error) {
	if limits == nil || limits.Stored <= 0 {
		return math.MaxInt64, nil
	}
	return limits.Stored - stored - 1, &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf(
		"the image needs more than the %d MiB that are left of the %d MiB which %s may store, and an image that it replaces still counts: free some with "+
			"`ecsctl images rm`, `ecsctl images prune` or `ecsctl tasks rm` (an admin can change the quota with `ecsctl keys update %s --max-stored`)",
		max(limits.Stored-stored, 0)>>20, limits.Stored>>20, access.OwnerText(owner), owner)}
}

func (cmd ForgetBlobs) apply(c *change) Outcome {
	for _, id := range cmd.IDs {
		if b := c.images.current().BlobByID(id); b != nil && b.Unused() && (b.Digest == "" || !cmd.OnlyUploads) {
			c.removeBlob(b)
		}
	}
	return Outcome{}
}

func (cmd LoseBlob) apply(c *change) Outcome { return c.images.setLost(cmd.ID, true) }

func (cmd FindBlob) apply(c *change) Outcome { return c.images.setLost(cmd.ID, false) }

func (x *imageIndexes) setLost(id string, lost bool) Outcome {
	if shared := x.current().BlobByID(id); shared != nil {
		b := *shared
		b.Lost = lost
		x.put(&b)
	}
	return Outcome{}
}

func (cmd NameImage) apply(c *change) Outcome {
	n, all := cmd.ImageName, c.images.current()
	if t := c.task(n.Task); t != nil && n.Template == (Template{}) {
		if from := all.Name(n.Owner, t.Spec.Image); from != nil { // a snapshot needs the resources of its sandbox's template
			n.Template = Template{CPUs: from.Template.CPUs, MemoryMB: from.Template.MemoryMB}
		}
	}
	old := all.Name(n.Owner, n.Name)
	switch {
	case !all.Blob(n.Owner, n.Digest).isImage():
		return Outcome{Err: ErrLayersMissing}
	case old != nil && old.Digest == n.Digest && old.Template.same(n.Template):
		return Outcome{Existed: true}
	}
	if err := c.images.refuseRecord(n.Owner); err != nil && old == nil {
		return Outcome{Err: err}
	}
	if err := c.askFor(n.Owner, n.Digest); err != nil {
		return Outcome{Err: err}
	}
	n.CreatedAt = c.now
	c.images.names.Insert(&n)
	c.countName(&n, 1)
	if old != nil {
		c.countName(old, -1)
	}
	return Outcome{}
}

func (cmd RemoveImage) apply(c *change) Outcome {
	n := c.images.current().Name(cmd.Owner, cmd.Name)
	if n == nil {
		return Outcome{Existed: true}
	}
	c.images.names.Remove(n)
	c.countName(n, -1)
	return Outcome{}
}

func (cmd SetLogin) apply(c *change) Outcome {
	l, all := cmd.Login, c.images.current()
	old := all.Login(l.Owner, l.Registry)
	switch {
	case len(l.Sealed) == 0:
		c.images.logins.Remove(&l)
	case old == nil && len(all.Logins(l.Owner)) >= MaxLogins:
		return refuse(task.CodeTooMany, fmt.Sprintf("%s has stored credentials for %d registries, which is the limit: remove some with `ecsctl images logout`", access.OwnerText(l.Owner), MaxLogins))
	default:
		l.CreatedAt = c.now
		c.images.logins.Insert(&l)
	}
	if !bytes.Equal(cmp.Or(old, &Login{}).Sealed, l.Sealed) {
		c.awaitBackup(ownerCause(l.Owner))
	}
	return Outcome{}
}

// resolveImage looks up the stored image of a new task or batch again. Its proposer may not have known of a
// push that had already been answered.
func (c *change) resolveImage(t *task.Task) error {
	if t.Spec.Stored.Saved {
		if !c.images.current().Blob(t.Owner, t.Spec.Stored.Digest).isImage() {
			return &task.Error{Code: task.CodeBusy, Message: "the saved files of the sandbox were removed before its copy was accepted; try again"}
		}
		t.Spec.Stored.NeedsHoles = c.images.current().needsHoles(t.Owner, t.Spec.Stored.Digest)
		return nil
	}
	if t.Spec.Stored.Digest == "" || !task.IsStoredImage(t.Spec.Image) {
		return nil
	}
	return c.images.current().Resolve(t.Owner, &t.Spec)
}

// useImage counts a task, or the template of a batch, that begins (sign 1) or ceases (sign -1) to need its image.
func (c *change) useImage(t *task.Task, sign int) {
	if t.Spec.Stored.Digest != "" && t.Batch == "" {
		c.useBlob(t.Owner, t.Spec.Stored.Digest, sign)
	}
}

func (c *change) countName(n *ImageName, sign int) {
	c.images.countMemory(n.Owner, int64(sign)*imageRecordBytes)
	c.useBlob(n.Owner, n.Digest, sign)
}

func (c *change) useBlob(owner, digest string, sign int) { c.countUses(owner, digest, sign, 0) }

// countUses adds to the uses and the askedUses of a blob, and removes the blob with its last use.
func (c *change) countUses(owner, digest string, uses, askedUses int) {
	shared := c.images.current().Blob(owner, digest)
	if shared == nil {
		return
	}
	b := *shared
	b.uses += uses
	b.askedUses += askedUses
	if b.askedUses > 0 { // From now on, every backup must hold the layer.
		b.Unasked = false
	}
	if b.Unused() {
		c.removeBlob(shared)
	} else {
		c.replaceBlob(shared, &b)
	}
}

func (c *change) addBlob(b *Blob) {
	c.images.put(b)
	c.countBlob(b, 1)
}

func (c *change) removeBlob(b *Blob) {
	c.images.byID.Remove(b)
	if c.images.current().Blob(b.Owner, b.Digest) == b { // another blob may have replaced a lost one
		c.images.byDigest.Remove(b)
	}
	if b.Digest == "" { // no backup needs an upload
		c.forgotten = append(c.forgotten, task.ID(b.ID))
	} else {
		c.giveUp(folderOfBlob(b))
	}
	c.countBlob(b, -1)
}

func (c *change) countBlob(b *Blob, sign int) {
	c.countBytes(b, sign)
	c.images.countMemory(b.Owner, int64(sign)*b.memory())
	for i, layer := range b.Layers {
		c.countUses(b.Owner, layer, sign, sign*b.asksFor(i))
	}
}

func (x *imageIndexes) put(b *Blob) {
	x.byID.Insert(b)
	if b.Digest != "" {
		x.byDigest.Insert(b)
	}
}

func (x *imageIndexes) countMemory(owner string, more int64) {
	x.memory += more
	if x.memoryOf[owner] += more; x.memoryOf[owner] == 0 {
		delete(x.memoryOf, owner)
	}
}

// refuseRecord returns an error if an owner has no room for another blob or name.
func (x *imageIndexes) refuseRecord(owner string) error {
	if x.hasRoom(owner, imageRecordBytes) {
		return nil
	}
	return &task.Error{Code: task.CodeTooMany, Message: access.OwnerText(owner) + " has stored too many images, layers and paused sandboxes: remove some with `ecsctl images rm`, `ecsctl images prune` or `ecsctl kill`; the records of removed layers count a little for as long as backups need them"}
}
