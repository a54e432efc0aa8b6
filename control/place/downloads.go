package place

import (
	"slices"
	"strings"
	"time"

	"ecs/control/inventory"
	"ecs/internal/task"
)

const (
	// reportWithin is how long a finished download still counts. Its node reports the image within that time.
	reportWithin = 15 * time.Second
	// crossingsLast is the interval at which downloads.crossings is cleared.
	crossingsLast = 10 * time.Minute
	// maxHistory limits downloads.crossings, downloads.crowding and downloads.relatives, because callers choose their keys.
	maxHistory = 1 << 14
	// maxRelatives is how many images of one repository are remembered.
	maxRelatives = 4
)

// downloads remembers which nodes have been assigned a task whose image they have not reported. All of it is kept by
// owner, so that the choice of a node shows nothing of what others are downloading.
type downloads struct {
	all   []download
	nodes map[task.Work]inventory.Slots // by image or stored layer, with one element for each download
	turn  int                           // counts searches, so that they look at different holders of an image

	since     time.Time              // when crossings was last cleared
	crossings map[task.Work]int      // how many tasks have followed an image into a busier zone
	crowding  map[task.Work]int      // how many have followed it to a crowded node since it last spread; see relieve
	relatives map[task.Work][]string // the images of a repository that were last downloaded
}

// download is an image on its way to a node.
type download struct {
	owner   string
	refs    []string // the image and its stored layers
	to      inventory.Slot
	node    task.NodeID
	task    task.ID // the first one that needed it there
	attempt int
	ended   time.Time // zero until it is seen to have ended
}

// progress is what the state says about a download.
type progress int

const (
	underWay progress = iota
	arrived
	abandoned
)

func (d *downloads) of(owner, ref string) inventory.Slots {
	return d.nodes[task.Work{Owner: owner, Image: ref}]
}

func (d *downloads) add(one download) {
	d.all = append(d.all, one)
	delete(d.crowding, task.Work{Owner: one.owner, Image: one.refs[0]})
	for _, ref := range one.refs {
		key := task.Work{Owner: one.owner, Image: ref}
		d.nodes[key] = d.nodes[key].With(one.to)
	}
	if image := one.refs[0]; !task.IsStoredImage(image) {
		key := repositoryOf(one.owner, image)
		if known := d.relatives[key]; !slices.Contains(known, image) {
			d.relatives[key] = append([]string{image}, known[:min(len(known), maxRelatives-1)]...)
		}
	}
}

// repositoryOf returns the key for downloads.relatives: a reference without its tag and digest.
func repositoryOf(owner, image string) task.Work {
	image, _, _ = strings.Cut(image, "@")
	if colon := strings.LastIndexByte(image, ':'); colon > strings.LastIndexByte(image, '/') {
		image = image[:colon]
	}
	return task.Work{Owner: owner, Image: image}
}

// expire forgets the downloads that have failed or should have been reported by now, and old history.
func (d *downloads) expire(now time.Time, progressOf func(download) progress) {
	kept := d.all[:0]
	for _, one := range d.all {
		state := arrived
		if one.ended.IsZero() {
			if state = progressOf(one); state == arrived {
				one.ended = now
			}
		}
		if state == underWay || state == arrived && now.Sub(one.ended).Abs() < reportWithin {
			kept = append(kept, one)
			continue
		}
		for _, ref := range one.refs {
			key := task.Work{Owner: one.owner, Image: ref}
			if d.nodes[key] = d.nodes[key].Without(one.to); len(d.nodes[key]) == 0 {
				delete(d.nodes, key)
			}
		}
	}
	d.all = slices.Delete(d.all, len(kept), len(d.all))
	if now.Sub(d.since).Abs() > crossingsLast || len(d.crossings) > maxHistory {
		d.since = now
		clear(d.crossings)
	}
	if len(d.crowding) > maxHistory { // It does not expire, because tasks may take hours.
		clear(d.crowding)
	}
	if len(d.relatives) > maxHistory {
		clear(d.relatives)
	}
}

// findDownloads begins the memory of downloads with those that an earlier leader has caused.
func (p *Planner) findDownloads() {
	p.downloads = &downloads{nodes: map[task.Work]inventory.Slots{}, crossings: map[task.Work]int{},
		crowding: map[task.Work]int{}, relatives: map[task.Work][]string{}}
	if p.c.images == nil {
		return
	}
	for t := range p.sn.Live() {
		if a := t.Live(); t.State == task.Assigned && p.c.hosts[a.Node] != nil {
			p.router().noteDownload(t, a.Number, p.c.hosts[a.Node])
		}
	}
}

// noteDownload records the download that an attempt causes on its node, if there is one.
func (r router) noteDownload(t *task.Task, attempt int, s *host) {
	if r.images == nil || t.Spec.Pull == task.PullNever {
		return
	}
	view := r.images.View()
	defer view.Close()
	image := lookUpImage(r.sn, view, t)
	if image.isOn(s) || r.downloads.of(t.Owner, image.ref).Contains(s.slot) {
		return
	}
	refs := []string{image.ref}
	for _, layer := range image.layers(r.sn) {
		refs = append(refs, task.StoredLayerRef(layer.Owner, layer.Digest))
	}
	r.downloads.add(download{owner: t.Owner, refs: refs, to: s.slot, node: s.node.ID, task: t.ID, attempt: attempt})
}

// withoutImage has the outcomes after which a node probably lacks the image.
var withoutImage = []task.Outcome{
	task.ImageNotFound, task.ImageDenied, task.ImageUnavailable, task.ImageInvalid, task.PullTimedOut,
	task.Interrupted, task.NodeLost,
}

func (p *Planner) progressOf(d download) progress {
	if h, ok := p.unsettled[d.task]; ok && h.attempt == d.attempt && h.node == d.node {
		return underWay
	}
	t := p.sn.Task(d.task)
	if t == nil {
		return arrived // the records of short tasks may be gone already
	}
	switch a := t.Attempt(d.attempt); {
	case a == nil || a.Node != d.node || slices.Contains(withoutImage, a.Outcome):
		return abandoned
	case a.Outcome == "" && t.State == task.Assigned:
		return underWay
	}
	return arrived
}
