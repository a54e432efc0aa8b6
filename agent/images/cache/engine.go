package cache

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/agent/images/listfile"
	"ecs/agent/runtime"
)

// maxRefs limits the length of entry.Refs, which the agent reports to the leader.
const maxRefs = 8

// engineImages is the part of a Catalog that lists the images in Docker Engine. The unpacked images need no such list,
// because package unpackstore keeps a record beside each of them. engineImages is safe for concurrent use.
type engineImages struct {
	repository string
	file       *listfile.File

	mu sync.Mutex
	// entries is indexed by the image's name in the engine. That is a tag if the agent has loaded the image, and
	// repository@digest if the engine has pulled it.
	entries map[string]*entry
}

// entry describes an image in the engine. Its exported fields are saved as JSON. Name, Owner, Layers, Refs, Used and
// Foreign are documented in the type Image.
type entry struct {
	Name  string `json:"name"`
	Owner string `json:"owner"`
	// Entitled lists the owners who may use all layers of this registry image. Each of them has proved its access by
	// downloading the layers, for this image or for an earlier one.
	Entitled []string  `json:"entitled,omitempty"`
	Layers   []Layer   `json:"layers"`
	Refs     []string  `json:"refs"`
	Used     time.Time `json:"used"`
	// Gone is set if this is a stored image that has been deleted from the cluster's object store. It is the time at
	// which the agent noticed the deletion.
	Gone     time.Time `json:"gone,omitzero"`
	Complete bool      `json:"complete"`
	Foreign  bool      `json:"foreign,omitempty"`
	// Requested is set if the agent has had the engine pull this Foreign image too. Tasks may then use it like any
	// image that the agent has pulled, but it stays the operator's.
	Requested bool `json:"requested,omitempty"`
	// Contents has one digest for each layer of a stored image. The digest identifies the files in that layer. The
	// leader uses these digests to find the nodes that already have the layers for a task.
	Contents []string `json:"contents,omitempty"`
	// Borrowed is set only for a stored image. It lists the layers for which the engine may have only the unpacked
	// files, and not the compressed data. That happens, for example, if the engine already got the same files with
	// another image.
	//
	// The list starts at the lowest layer and has no gaps. Each element is the engine's digest of the uncompressed
	// layer. The list is recorded once the image has been loaded into the engine.
	Borrowed []string `json:"borrowed,omitempty"`
	// fetching counts the loads and pulls of the image that are in progress.
	fetching int
}

// onlyOperators reports whether the image is in the engine only because the operator has put it there.
func (image *entry) onlyOperators() bool { return image.Foreign && !image.Requested }

// wasPulled reports whether the agent has had the engine pull an image. name has the form repository@digest.
func (e *engineImages) wasPulled(name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	image := e.entries[name]
	return image != nil && !image.onlyOperators()
}

// tag returns the Docker tag that the agent gives an image when it loads the image into Docker. The parameter name is
// the image's Query.Name. The tag is in a reserved repository, which tasks are not allowed to run images from.
func (e *engineImages) tag(name string) string {
	if strings.Contains(name, "@") {
		name = fmt.Sprintf("registry-%x", sha256.Sum256([]byte(name)))
	}
	return e.repository + ":" + name
}

// use reports whether the task's owner may use the image that the agent has loaded into the engine under the given tag.
// If so, it records the use. It returns false if the image is missing or incomplete, or if the owner must first
// download some of the layers to prove that it has access to them.
func (e *engineImages) use(tag string, q Query) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	image := e.entries[tag]
	if image == nil || !image.Complete || image.usableLayers(q) < len(image.Layers) {
		return false
	}
	image.touch(q.Ref)
	return true
}

// usableLayers returns how many of this cached image's layers q.Owner is allowed to reuse instead of downloading them.
// The count starts at the bottom layer, so a result of 2 means the two lowest layers.
func (image *entry) usableLayers(q Query) int {
	repository, _, fromRegistry := splitName(image.Name)
	switch {
	case fromRegistry != (q.Repository() != ""):
		return 0
	case !fromRegistry:
		// This is a stored image, so all its layers may be used. Knowing the id of a stored layer proves the right to
		// use it, because the ids are random and the control nodes reveal them only to the image's owner.
		return len(image.Layers)
	case slices.Contains(image.Entitled, q.Owner):
		return len(image.Layers)
	case repository != q.Repository():
		return 0
	}
	n := 0
	for n < len(image.Layers) && image.Layers[n].Downloaded {
		n++
	}
	return n
}

func (image *entry) touch(ref string) {
	image.Used = time.Now()
	image.Gone = time.Time{}
	if !slices.Contains(image.Refs, ref) {
		image.Refs = slices.Concat(image.Refs[max(0, len(image.Refs)+1-maxRefs):], []string{ref})
	}
}

// usePulled records that a task uses an image that Docker has pulled itself. The pull may have been requested by the
// agent, or by someone else on the machine, such as an operator.
func (e *engineImages) usePulled(q Query, found runtime.NodeImage) {
	e.mu.Lock()
	defer e.mu.Unlock()
	image := e.entries[q.Name]
	if image == nil {
		image = &entry{Name: q.Name, Foreign: true}
		e.entries[q.Name] = image
	}
	// The engine reports only the image's total size, so record the whole image as a single layer.
	image.Layers = []Layer{{ID: found.ID, Bytes: max(1, found.Bytes)}}
	image.Complete = true
	image.touch(q.Ref)
}

// protect marks an image as just used, so that the Collector does not choose it for removal soon. It is called when a
// new image is about to reuse this image's layers.
func (e *engineImages) protect(handle string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if image := e.entries[handle]; image != nil {
		image.Used = time.Now()
	}
}

// list returns the agent's records of the images in the engine. If an image is in use, list also sets its time of last
// use to now. The argument maps an image's digest to the owners whose tasks are using that image.
func (e *engineImages) list(users map[string][]string) (all []Image) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for handle, image := range e.entries {
		runs := func(ref string) bool {
			_, digest, _ := strings.Cut(ref, "@")
			return isRunning(users, image.Name, digest, image.Owner)
		}
		// To find out whether a task uses the image, look up its digest, the part after "@". A registry image has the
		// digest in image.Name. A stored image has it in image.Refs, the references with which tasks have asked for the
		// image.
		inUse := image.fetching > 0 || runs(image.Name) || slices.ContainsFunc(image.Refs, runs)
		if inUse {
			image.Used = time.Now()
		}
		all = append(all, Image{Handle: handle, Name: image.Name, Owner: image.Owner, Refs: image.Refs,
			Layers: image.Layers, Used: image.Used, Usable: image.Complete, Foreign: image.Foreign,
			Deleted: !image.Gone.IsZero(), InUse: inUse})
	}
	return all
}

// eachStoredLayer calls do for each layer of the complete stored images.
func (e *engineImages) eachStoredLayer(do func(owner, content string)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, image := range e.entries {
		if !image.Complete {
			continue
		}
		for _, content := range image.Contents {
			do(image.Owner, content)
		}
	}
}

// adopt finds the images that an earlier agent process has loaded into the engine but has not recorded before it ended.
// Their tags are in the agent's own repository, but are missing from e.entries. adopt records each such image as
// incomplete, so that the next cleanup removes it.
func (e *engineImages) adopt(tags []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, tag := range tags {
		if strings.HasPrefix(tag, e.repository+":") && e.entries[tag] == nil {
			e.entries[tag] = new(entry)
		}
	}
}

// forget records that the engine no longer has an image. The entry stays if the image is being fetched again.
func (e *engineImages) forget(handle string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if image := e.entries[handle]; image != nil && image.fetching > 0 {
		image.Complete = false
	} else {
		delete(e.entries, handle)
	}
}

func (e *engineImages) save() { e.file.Write(&e.mu, e.entries) }
