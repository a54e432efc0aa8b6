package place

import (
	"cmp"
	"iter"
	"slices"

	"ecs/control/inventory"
	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// imageLead is how many more attempts than the usual choice a node or its zone may get because it has an image.
	// Capacity alone is no bound, because sandboxes reserve almost nothing.
	imageLead = 16
	// layerLead is that number for a node that has only a part of the image. It is small because the image's other tasks
	// will follow, and because one node would otherwise collect all images with a common base.
	layerLead = 3
	// popularAfter is how many tasks may follow one image into a busier zone. After that, a download in each zone is
	// worth its cost. A batch with more items is known to be worth it from the start.
	popularAfter = 8
	// A search looks at fewHolders of the nodes that have something, and at up to manyHolders if none of those will do.
	// Its cost thus depends neither on the number of nodes nor on that of images.
	fewHolders, manyHolders = 24, 128
	// stride is how far apart two searches begin. It is a prime, so that they reach all holders.
	stride = 104_729
	// maxLayerSearches limits the layers of one image whose holders are searched.
	maxLayerSearches = 8
)

// setImages connects the hosts with an index, which may be nil.
func (c *cluster) setImages(images *inventory.Index) {
	if c.images = images; images == nil {
		return
	}
	c.bySlot = make([]*host, len(c.list))
	for _, s := range c.list {
		if s.slot = images.SlotOf(s.node.ID); len(s.entries) > 0 {
			c.bySlot = append(c.bySlot, make([]*host, max(0, int(s.slot)+1-len(c.bySlot)))...)
			c.bySlot[s.slot] = s
		}
	}
}

// wantedImage is the image of a task, and the nodes that have reported it. It is valid as long as its view.
type wantedImage struct {
	view    inventory.View
	ref     string
	holders inventory.Slots
	stored  *state.Blob     // nil unless it is a stored image
	withTop inventory.Slots // the holders of a stored image's top layer
}

func lookUpImage(sn *state.Snapshot, view inventory.View, t *task.Task) wantedImage {
	image := wantedImage{view: view, ref: t.Spec.PinnedImage()}
	image.holders = view.Holders(image.ref)
	if t.Spec.Stored.Digest == "" {
		return image
	}
	if b := sn.Images().Blob(t.Owner, t.Spec.Stored.Digest); b != nil && len(b.Layers) > 0 {
		top := sn.Images().Blob(t.Owner, b.Layers[len(b.Layers)-1])
		image.stored, image.withTop = b, view.Holders(task.StoredLayerRef(top.Owner, top.Digest))
	}
	return image
}

func (i *wantedImage) isOn(s *host) bool { return i.holders.Contains(s.slot) && i.isOwnCopyOn(s) }

// isOwnCopyOn is false for a holder that has another owner's stored image of the same name and content.
func (i *wantedImage) isOwnCopyOn(s *host) bool {
	return i.stored == nil || i.withTop.Contains(s.slot) || !i.view.ReportsLayers(s.slot)
}

func (i *wantedImage) layers(sn *state.Snapshot) []*state.Blob {
	if i.stored == nil {
		return nil
	}
	return sn.Images().Layers(i.stored)
}

// imageSearch looks for a node that has less to download for a task than the usual choice. It prefers, in this order:
//
//  1. a node that has reported the image,
//  2. the node on which the files of a fork were saved,
//  3. a node that is downloading the image,
//  4. the node that has or is downloading the most bytes of its layers.
//
// Among equals, the usual rules decide.
type imageSearch struct {
	router
	task  *task.Task
	query *query
	usual *host
	image wantedImage
	// With needsCopy, only reported images count, however busy their nodes are.
	needsCopy bool
	zoneLimit int // the most live attempts that the node's zone may have
}

// nearImage applies rule 5 to the node that q has found.
func (r router) nearImage(t *task.Task, q *query, usual *host) *host {
	view := r.images.View()
	defer view.Close()
	image := lookUpImage(r.sn, view, t)
	if image.isOn(usual) {
		return usual
	}
	x := imageSearch{router: r, task: t, query: q, usual: usual, image: image, zoneLimit: usual.zone.live,
		needsCopy: needsCopy(t)}
	work := task.Work{Owner: t.Owner, Image: image.ref}
	if r.downloads.crossings[work] < popularAfter && !inLargeBatch(r.sn, t) {
		x.zoneLimit += max(imageLead-1, usual.zone.live/8) // large zones differ by more through chance alone
	}
	r.downloads.turn++
	found := cmp.Or(x.find(), usual)
	if found.zone.live > usual.zone.live {
		r.downloads.crossings[work]++
	}
	return found
}

// needsCopy reports whether a download of the task's image is forbidden or has failed.
func needsCopy(t *task.Task) bool { return t.Spec.Pull == task.PullNever || len(t.PassedOn()) > 0 }

func inLargeBatch(sn *state.Snapshot, t *task.Task) bool {
	if t.Batch == "" {
		return false
	}
	b := sn.Batch(t.Batch)
	return b != nil && b.Items > popularAfter
}

// find returns the preferred node, or nil if none is better than the usual one.
func (x *imageSearch) find() *host {
	if s := x.bestOf(x.image.holders, x.image.isOwnCopyOn); s != nil || x.needsCopy {
		return s
	}
	if s := x.bestOf(x.origin(), nil); s != nil {
		return s
	}
	loading := x.downloads.of(x.task.Owner, x.image.ref)
	if loading.Contains(x.usual.slot) {
		return nil
	}
	if s := x.bestOf(loading, nil); s != nil {
		return s
	}
	return x.withMostOf(x.parts())
}

// origin returns the node of the sandbox that a new fork copies, if there is one.
func (x *imageSearch) origin() inventory.Slots {
	if x.task.ForkOf == "" || len(x.task.Attempts) > 0 {
		return nil
	}
	if original := x.sn.Task(x.task.ForkOf); original != nil && len(original.Attempts) > 0 {
		if s := x.hosts[original.Attempt(original.LastAttempt()).Node]; s != nil {
			return inventory.Slots{s.slot}
		}
	}
	return nil
}

// bestOf returns the best of some nodes that can take the task and meet a condition, which may be nil.
func (x *imageSearch) bestOf(nodes inventory.Slots, condition func(*host) bool) *host {
	var best *host
	for looked, s := range x.sample(nodes) {
		if looked >= fewHolders && best != nil {
			break
		}
		if x.before(s, best) && x.withinLead(s, imageLead) && x.allows(s) && (condition == nil || condition(s)) {
			best = s
		}
	}
	return best
}

// sample yields some of the nodes that accept tasks and whose zone is not too busy, each with the number of nodes that
// were looked at before it.
func (x *imageSearch) sample(nodes inventory.Slots) iter.Seq2[int, *host] {
	return func(yield func(int, *host) bool) {
		at, most := x.downloads.turn*stride%max(1, len(nodes)), min(len(nodes), manyHolders)
		if x.query.pack { // such tasks must find the same nodes again
			at, _ = slices.BinarySearch(nodes, x.usual.slot)
		}
		if x.needsCopy {
			most = len(nodes)
		}
		for looked := range most {
			if at == len(nodes) {
				at = 0
			}
			slot := int(nodes[at])
			at++
			*x.steps++
			if slot >= len(x.bySlot) {
				continue
			}
			if s := x.bySlot[slot]; s != nil && (s.zone.live <= x.zoneLimit || x.needsCopy) && !yield(looked, s) {
				return
			}
		}
	}
}

func (x *imageSearch) allows(s *host) bool { return x.query.allowsZone(s.zone) && x.query.allows(s) }

// withinLead reports whether a node has fewer than lead attempts more than the usual choice would have at its size.
func (x *imageSearch) withinLead(s *host, lead int) bool {
	over := int64(s.attempts - lead)
	return x.needsCopy || over < 0 || over*x.usual.node.Capacity.MilliCPU < int64(x.usual.attempts)*s.node.Capacity.MilliCPU
}

// before reports whether a is better by the usual rules than b, which may be nil.
func (x *imageSearch) before(a, b *host) bool {
	if b == nil || a.zone.live != b.zone.live {
		return b == nil || a.zone.live < b.zone.live
	}
	return candidate{a, x.hasWarm(a, x.query.shape)}.before(candidate{b, x.hasWarm(b, x.query.shape)}, x.query.pack)
}

// part is something that saves a node a part of a download.
type part struct {
	bytes            int64
	holders, loading inventory.Slots
}

func (p *part) isOn(s *host) bool { return p.holders.Contains(s.slot) || p.loading.Contains(s.slot) }

// parts returns the layers of a stored image, the largest first. The leader does not know the layers of a registry's
// image, so the owner's recent images of the same repository stand for them.
func (x *imageSearch) parts() (parts []part) {
	add := func(ref string, bytes int64) {
		parts = append(parts, part{bytes: bytes, holders: x.image.view.Holders(ref), loading: x.downloads.of(x.task.Owner, ref)})
	}
	for _, layer := range x.image.layers(x.sn) {
		add(task.StoredLayerRef(layer.Owner, layer.Digest), max(1, layer.Bytes))
	}
	for _, ref := range x.downloads.relatives[repositoryOf(x.task.Owner, x.image.ref)] {
		if ref != x.image.ref {
			add(ref, 1)
		}
	}
	slices.SortStableFunc(parts, func(a, b part) int { return cmp.Compare(b.bytes, a.bytes) })
	return parts
}

// missing returns how much of the parts a node lacks.
func (x *imageSearch) missing(parts []part, s *host) (bytes int64) {
	for i := range parts {
		switch {
		case !parts[i].isOn(s):
			bytes += parts[i].bytes
		case x.image.stored == nil:
			return 0 // one relative has the common base
		}
	}
	return bytes
}

// withMostOf returns the node that lacks the least of the parts.
func (x *imageSearch) withMostOf(parts []part) *host {
	best, least := x.usual, x.missing(parts, x.usual)
	useful := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return len(p.holders)+len(p.loading) == 0 || p.isOn(x.usual) })
	for _, p := range useful[:min(len(useful), maxLayerSearches)] {
		for _, nodes := range []inventory.Slots{p.holders, p.loading} {
			s := x.bestOf(nodes, func(s *host) bool {
				lacks := x.missing(parts, s)
				return lacks < least && (x.withinLead(s, layerLead) || lacks == 0 && x.image.stored != nil)
			})
			if s != nil {
				best, least = s, x.missing(parts, s)
			}
		}
	}
	return best
}
