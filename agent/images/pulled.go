package images

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/agent/images/listfile"
	"ecs/agent/runtime"
)

// pulledImages lists the images that the engine has pulled for this agent. It does not include images that anybody else
// has brought to the engine. Its methods are safe for concurrent use.
type pulledImages struct {
	file *listfile.File
	gone func(name string) // gone is called with the name of each image that is dropped from the list.

	mu     sync.Mutex
	images map[string]use // The key is repository@digest.
}

// use records the last use of a pulled image.
type use struct {
	// Bytes is the image's size as the engine reports it, including layers that it shares with other images. It is 0
	// until a pull has succeeded.
	Bytes int64     `json:"bytes"`
	Used  time.Time `json:"used"`
	Owner string    `json:"owner,omitempty"`
	pulls int       // pulls counts the running pulls of the image.
}

func openPulled(path string, log *slog.Logger) *pulledImages {
	p := &pulledImages{file: listfile.New(path, log)}
	p.images = listfile.Read[string, use](p.file, "images that were pulled earlier will not be removed")
	return p
}

// begin adds an image to the list before its pull starts. The engine may complete the pull even after the agent has
// exited or given up, and an image that is not in the list would never be removed.
func (p *pulledImages) begin(name, owner string) (end func()) {
	change := func(pulls int) {
		p.mu.Lock()
		u := p.images[name]
		u.Used, u.Owner, u.pulls = time.Now(), owner, u.pulls+pulls
		p.images[name] = u
		p.mu.Unlock()
		p.file.WriteSoon(&p.mu, p.images)
	}
	change(1)
	return func() { change(-1) }
}

// touch records that a task uses an image.
func (p *pulledImages) touch(name string, image runtime.StoredImage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u, ok := p.images[name]; ok {
		u.Used, u.Bytes = time.Now(), max(1, image.Bytes)
		p.images[name] = u
	}
}

// list implements imageSet.
func (p *pulledImages) list(running map[string][]string) (all []cached) {
	digests := slices.Concat(slices.Collect(maps.Values(running))...)
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, u := range p.images {
		_, digest, _ := strings.Cut(name, "@")
		inUse := u.pulls > 0 || slices.Contains(digests, digest)
		if inUse {
			u.Used = time.Now()
			p.images[name] = u
		}
		all = append(all, cached{name: name, owner: u.Owner, used: u.Used, inUse: inUse, layers: []loadedLayer{{ID: digest, Bytes: u.Bytes}}})
	}
	return all
}

func (p *pulledImages) forget(name string) {
	p.mu.Lock()
	if p.images[name].pulls == 0 {
		delete(p.images, name)
	}
	p.mu.Unlock()
	p.gone(name)
	p.save()
}

func (p *pulledImages) save() { p.file.Write(&p.mu, p.images) }
