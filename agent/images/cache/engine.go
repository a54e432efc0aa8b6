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
	// Gone is the time at which the agent noticed that the cluster's object store no longer has the image, or zero.
	Gone     time.Time `json:"gone,omitzero"`
	Complete bool      `json:"complete"`
	Foreign  bool      `json:"foreign,omitempty"`
	// Contents lists a digest of the files in each layer of a stored image. The leader uses these digests to find the
	// nodes that already have the layers for a task.
	Contents []string `json:"contents,omitempty"`
	// Borrowed lists the lowest layers of a stored image whose compressed form the engine may lack. Each element is the
	// digest by which the engine knows the layer. It is copied from Reuse.Borrowed when the load ends.
	Borrowed []string `json:"borrowed,omitempty"`
	// fetching counts the loads and pulls of the image that are in progress.
	fetching int
}

// tag returns the Docker tag that the agent gives an image when it loads the image into Docker. The parameter name is
// the image's Query.Name. The tag is in a reserved repository, which tasks are not allowed to run images from.
func (e *engineImages) tag(name string) string {
	if strings.Contains(name, "@") {
		name = fmt.Sprintf("registry-%x", sha256.Sum256([]byte(name)))
	}
	return e.repository + ":" + name
}

// use records that a task asks for a loaded image. It returns false if the image is not complete, or if the task's
// owner has not yet proved its access to all of the image's layers.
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

// usableLayers returns how many of the image's lowest layers the owner of q may use without downloading them.
func (image *entry) usableLayers(q Query) int {
	repository, _, fromRegistry := splitName(image.Name)
	switch {
	case fromRegistry != (q.Repository() != ""):
		return 0
	case !fromRegistry:
		// Knowing the id of a stored layer proves access to the layer. The ids are random, and the control nodes reveal
		// them only to the image's owner.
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

// protect keeps the Collector from removing an image soon, because a load reuses its layers.
func (e *engineImages) protect(handle string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if image := e.entries[handle]; image != nil {
		image.Used = time.Now()
	}
}

// list does the work of Catalog.List for the images in the engine. users maps each digest to the owners whose tasks use
// it.
func (e *engineImages) list(users map[string][]string) (all []Image) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for handle, image := range e.entries {
		runs := func(ref string) bool {
			_, digest, _ := strings.Cut(ref, "@")
			return isRunning(users, image.Name, digest, image.Owner)
		}
		// A registry image has its digest in its name, and a stored image has it in each reference.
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

// adopt adds an incomplete entry for each of the agent's own tags that has no entry, so that the next cleanup removes
// the image. An earlier agent process may have ended before it saved the entry.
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
