package api

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// ImageStore reports which images the agents have, and stores prewarm requests.
type ImageStore interface {
	// Images counts the nodes that have each image. With a node, it counts only that one.
	Images(ctx context.Context, node task.NodeID) (Images, error)
	// Prewarm stores a request for warm containers. Refusals are *task.Error.
	Prewarm(ctx context.Context, w state.Prewarm) error
	// WarmCapacity reports how many of the requested warm containers the nodes can hold.
	WarmCapacity() WarmCapacity
}

// WarmCapacity describes how many of the requested warm containers the available nodes can hold.
type WarmCapacity struct {
	Nodes     int
	Off       int // of these nodes, how many keep no warm containers
	Requested int // requested warm containers
	Fits      int // how many of them the nodes can hold, at most
}

// Images is a list of images, sorted by name. More is true if the list is incomplete.
type Images struct {
	Counts []ImageCount
	More   bool
}

// ImageCount counts the nodes that have an image, and its warm containers there.
type ImageCount struct {
	Image                 string
	Nodes, WarmContainers int
}

// imageHandler serves /v2/images.
type imageHandler struct {
	images ImageStore
	state  *stateView
	policy func() *Policy
	log    *slog.Logger
}

// list serves GET /v2/images.
func (h *imageHandler) list(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"node"})
	if err != nil {
		return err
	}
	var node task.NodeID
	if name := q.Get("node"); name != "" {
		n, err := h.state.findNode(r, name)
		if err != nil {
			return err
		}
		node = n.ID
	}
	found, err := h.images.Images(r.Context(), node)
	if err != nil {
		return err
	}
	list := api.ImageList{Images: []api.Image{}, More: found.More}
	sn := h.state.Snapshot()
	for _, c := range found.Counts {
		v := api.Image{Image: c.Image, Nodes: c.Nodes, Parked: c.WarmContainers}
		if requested, ok := sn.Prewarm(c.Image); ok {
			v.Warm = requested.Count
		}
		list.Images = append(list.Images, v)
	}
	if node == "" {
		list.Notes = h.prewarmNotes(list.Images)
	}
	return writeJSON(w, http.StatusOK, list)
}

// warm serves POST /v2/images/warm.
func (h *imageHandler) warm(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, api.MaxBodyWarm)
	if err != nil {
		return err
	}
	prewarm, err := codec.ParsePrewarm(body)
	if err != nil {
		return err
	}
	prewarm.Owner = exchangeOf(r).owner
	if prewarm.Count > 0 { // a request that was allowed earlier can always be ended
		if err := h.state.sync(r.Context()); err != nil { // the ceilings may have been lowered a moment ago
			return err
		}
		if err := permitImage(h.policy().Registries, h.state.Snapshot().CeilingsOf(prewarm.Owner), prewarm.Owner, prewarm.Spec.Image); err != nil {
			return err
		}
	}
	if err := h.images.Prewarm(r.Context(), prewarm); err != nil {
		return err
	}
	answer := api.WarmAnswer{Image: prewarm.Spec.Image, Count: prewarm.Count}
	if prewarm.Count > 0 {
		answer.Notes = h.notesFor(r.Context(), answer)
	}
	return writeJSON(w, http.StatusOK, answer)
}

// maxNamed is how many images one note names.
const maxNamed = 3

// notesTimeout limits how long the answer to a prewarm request waits for the leader. The
// request has already been stored.
const notesTimeout = time.Second

// notesFor returns notes about a new prewarm request. Only the leader knows which images
// the nodes have. If it can't be reached, the notes say nothing about images.
func (h *imageHandler) notesFor(ctx context.Context, made api.WarmAnswer) []string {
	ctx, cancel := context.WithTimeout(ctx, notesTimeout)
	defer cancel()
	var requested []api.Image
	found, err := h.images.Images(ctx, "")
	if err != nil {
		h.log.DebugContext(ctx, "cannot find out which nodes have the image of a prewarm request", "image", made.Image, "err", err)
	}
	for _, c := range found.Counts {
		if c.Image == made.Image {
			requested = append(requested, api.Image{Image: c.Image, Nodes: c.Nodes, Parked: c.WarmContainers, Warm: made.Count})
		}
	}
	return h.prewarmNotes(requested)
}

// prewarmNotes explains what prevents warm containers at the moment, and what to do.
// These notes are not errors, because nodes and images may be added later.
func (h *imageHandler) prewarmNotes(images []api.Image) []string {
	capacity := h.images.WarmCapacity()
	if capacity.Requested == 0 {
		return nil
	}
	if capacity.Nodes == 0 {
		return []string{"no node accepts tasks now; images are pulled and containers started when one does"}
	}
	var notes []string
	switch {
	case capacity.Off == capacity.Nodes:
		notes = append(notes, "the nodes only pull the image and start no warm containers, because warm containers are disabled on all of them; start agents with a --warm-count above 0 and enough --warm-memory for a container")
	case capacity.Fits < capacity.Requested:
		notes = append(notes, fmt.Sprintf("%d warm containers are requested, but when they are distributed round-robin, the nodes have room for only %d: %s",
			capacity.Requested, capacity.Fits, capacityAdvice(capacity)))
	}
	if absent := missingImages(images); absent != "" {
		notes = append(notes, fmt.Sprintf("no node has reported that it has %s yet; the nodes that need it pull it without credentials. "+
			"If that fails, they start no containers, and the agent's log has the reason", absent))
	}
	return notes
}

// capacityAdvice suggests how to fit more containers. Nodes on which warm
// containers are disabled are counted in the distribution, too, because that makes them
// pull the image.
func capacityAdvice(capacity WarmCapacity) string {
	if capacity.Off == 0 {
		return "raise --warm-count and --warm-memory of the agents, or request fewer"
	}
	return fmt.Sprintf("warm containers are disabled on %d of %d nodes; set --warm-count for their agents, or raise it for the others", capacity.Off, capacity.Nodes)
}

// missingImages returns the images of prewarm requests that no node has. An image with
// warm containers exists, even if the agent has not reported it yet.
func missingImages(images []api.Image) string {
	var names []string
	for _, i := range images {
		if i.Warm > 0 && i.Nodes == 0 && i.Parked == 0 {
			names = append(names, i.Image)
		}
	}
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprintf("%d others", more))
	}
	return strings.Join(names, ", ")
}
