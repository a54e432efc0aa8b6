package state

import (
	"cmp"
	"fmt"
	"iter"
	"strings"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Blob is a layer or the configuration of a stored image. It belongs to one owner, and is never shared with another.
// The blob of a configuration stands for the whole image. A Blob in a snapshot never changes.
type Blob struct {
	ID    string // random; it is also the blob's folder in the object store
	Owner string
	// Digest is the name by which the owner knows the content. It is empty while the blob is being uploaded.
	Digest    string
	Bytes     int64 // in the object store
	ChangedAt time.Time
	Lost      bool // its objects were found to be missing or damaged, so an upload of the same content replaces it

	// These are for a layer. DiffID and StoredDigest are the digests of its tar and of its objects. Both cover a
	// random trailer (see tarfile.Trailer), and only agents may learn them.
	Unpacked             int64 // bytes
	DiffID, StoredDigest string
	// TarBytes is the size of that tar if the objects are compressed with zstd. It is 0 for gzip.
	TarBytes int64
	// Changes says that the layer has what a task has written. It is set since LogVersionZstd.
	Changes bool
	// Holes is how many more bytes than Unpacked the layer needs on a node that fills the holes of sparse files. Before
	// LogVersionHoles it is 0, and Unpacked includes the holes.
	Holes int64

	// These are for a configuration.
	Layers   []string // the Digest of each, the lowest first
	Platform string
	// NeedsHoles is the value of task.StoredImage.NeedsHoles for the tasks that run the image.
	NeedsHoles bool

	// Unasked means that the blob was stored for a pause by default, so that it does not count towards stored bytes.
	// A layer that images have counts if one of them asks for it. An image with Unasked asks only for its lowest
	// AskedLayers layers, and askedUses counts the images that ask for a layer.
	Unasked     bool
	AskedLayers int
	askedUses   int

	// uses counts the configurations that have this layer, or the names, unfinished tasks and unfinished batches that
	// have this image. The blob is removed with its last use.
	uses int
	// added is the index of the log entry that completed the blob. It is 0 before LogVersionBackups.
	added uint64
}

// Unused reports whether nothing has used the blob yet, because its push has not finished.
func (b *Blob) Unused() bool { return b.uses == 0 }

// Shared reports whether several images have a layer.
func (b *Blob) Shared() bool { return b.uses > 1 }

func (b *Blob) isImage() bool { return b != nil && len(b.Layers) > 0 }

func (b *Blob) memory() int64 { return imageRecordBytes + 96*int64(len(b.Layers)) }

// ImageName is a name that an owner has given to a stored image.
type ImageName struct {
	Owner     string
	Name      string // with task.StoredImagePrefix and a tag
	Digest    string
	CreatedAt time.Time
	CreatedBy string  // the API key
	Task      task.ID // whose files the image has, or empty
	Template  Template
}

// Login is the login of an owner for a registry.
type Login struct {
	Owner     string
	Registry  string // HOST[:PORT]
	Sealed    []byte
	CreatedAt time.Time
	CreatedBy string // the API key
}

// imageIndexes is the writer's side of Images.
type imageIndexes struct {
	byID, byDigest tree.Index[*Blob]
	names          tree.Index[*ImageName]
	logins         tree.Index[*Login]
	builds         tree.Index[*Build]
	memoryOf       map[string]int64 // of the records of each owner, in bytes
	memory         int64
	unasked        tree.Index[Stored] // see Images.UnaskedBytes
	allUnasked     int64
}

func newImageIndexes() imageIndexes {
	return imageIndexes{
		byID: tree.NewIndex(degree, func(a, b *Blob) bool { return a.ID < b.ID }),
		byDigest: tree.NewIndex(degree, func(a, b *Blob) bool {
			return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Digest, b.Digest)) < 0
		}),
		names: tree.NewIndex(degree, func(a, b *ImageName) bool {
			return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Name, b.Name)) < 0
		}),
		logins: tree.NewIndex(degree, func(a, b *Login) bool {
			return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Registry, b.Registry)) < 0
		}),
		builds:   tree.NewIndex(degree, buildIsBefore),
		memoryOf: make(map[string]int64),
		unasked:  tree.NewIndex(smallDegree, Stored.less),
	}
}

func (x *imageIndexes) current() Images {
	return Images{x.byID.Current(), x.byDigest.Current(), x.names.Current(), x.logins.Current(), x.builds.Current(),
		x.unasked.Current(), x.allUnasked}
}

func (x *imageIndexes) publish() Images {
	return Images{x.byID.Publish(), x.byDigest.Publish(), x.names.Publish(), x.logins.Publish(), x.builds.Publish(),
		x.unasked.Publish(), x.allUnasked}
}

// Images are the stored images, the builds and the logins of all owners. Its methods return nil for what does not exist.
type Images struct {
	byID, byDigest tree.Sorted[*Blob]
	names          tree.Sorted[*ImageName]
	logins         tree.Sorted[*Login]
	builds         tree.Sorted[*Build]
	unasked        tree.Sorted[Stored]
	allUnasked     int64
}

// Images returns the stored images and the logins.
func (sn *Snapshot) Images() Images { return sn.images }

// BlobByID finds a blob, also one that is being uploaded.
func (x Images) BlobByID(id string) *Blob {
	b, _ := x.byID.Get(&Blob{ID: id})
	return b
}

// Blob finds a complete blob of an owner.
func (x Images) Blob(owner, digest string) *Blob {
	b, _ := x.byDigest.Get(&Blob{Owner: owner, Digest: digest})
	return b
}

// Blobs iterates over all blobs by ID, including those that are being uploaded.
func (x Images) Blobs() iter.Seq[*Blob] { return x.byID.Scan }

// BlobsOf iterates over the complete blobs of an owner.
func (x Images) BlobsOf(owner string) iter.Seq[*Blob] {
	return func(yield func(*Blob) bool) {
		x.byDigest.Ascend(&Blob{Owner: owner}, func(b *Blob) bool { return b.Owner == owner && yield(b) })
	}
}

// Layers returns the layers of an image of the same snapshot, the lowest first.
func (x Images) Layers(image *Blob) []*Blob {
	layers := make([]*Blob, len(image.Layers))
	for i, digest := range image.Layers {
		layers[i] = x.Blob(image.Owner, digest)
	}
	return layers
}

// Name finds a name of an owner.
func (x Images) Name(owner, name string) *ImageName {
	n, _ := x.names.Get(&ImageName{Owner: owner, Name: name})
	return n
}

// NamesFrom iterates by owner and name over the names that are not before the given one, also those of later owners.
func (x Images) NamesFrom(owner, name string) iter.Seq[*ImageName] {
	return func(yield func(*ImageName) bool) { x.names.Ascend(&ImageName{Owner: owner, Name: name}, yield) }
}

// Resolve sets s.Stored to what s.Image means for an owner. If that names a stored image which the owner does not
// have, the error has task.CodeNoImage. As in a registry, a digest takes precedence over a tag. The saved
// files of a sandbox stay as they are.
func (x Images) Resolve(owner string, s *task.Spec) error {
	if s.Stored.Saved {
		return nil
	}
	if s.Stored = (task.StoredImage{}); !task.IsStoredImage(s.Image) {
		return nil
	}
	_, digest, _ := strings.Cut(s.Image, "@")
	if n := x.Name(owner, s.Image); n != nil {
		digest = n.Digest
	}
	image := x.Blob(owner, digest)
	if !image.isImage() {
		return &task.Error{Code: task.CodeNoImage, Message: fmt.Sprintf("%s has no image %s: `ecsctl images ls` lists its images, "+
			"and `ecsctl build`, `ecsctl images push` and `ecsctl commit` store one", access.OwnerText(owner), s.Image)}
	}
	s.Stored = task.StoredImage{Digest: image.Digest, Platform: image.Platform, NeedsHoles: image.NeedsHoles}
	return nil
}

// needsHoles reports whether the owner has an image with that digest, and Blob.NeedsHoles is set for it.
func (x Images) needsHoles(owner, digest string) bool {
	image := x.Blob(owner, digest)
	return image != nil && image.NeedsHoles
}

// Key returns the key of an owner's image, or "" if there is no such image.
func (x Images) Key(owner, digest string) task.ImageKey {
	image := x.Blob(owner, digest)
	if !image.isImage() {
		return ""
	}
	return task.ImageKey(image.ID)
}

// Login finds the login of an owner for a registry.
func (x Images) Login(owner, registry string) *Login {
	l, _ := x.logins.Get(&Login{Owner: owner, Registry: registry})
	return l
}

// AllLogins iterates over the logins by owner and registry.
func (x Images) AllLogins() iter.Seq[*Login] { return x.logins.Scan }

// Logins returns the logins of an owner, by registry.
func (x Images) Logins(owner string) (all []*Login) {
	x.logins.Ascend(&Login{Owner: owner}, func(l *Login) bool {
		if l.Owner == owner {
			all = append(all, l)
		}
		return l.Owner == owner
	})
	return all
}
