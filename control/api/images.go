package api

import (
	"context"
	"net/http"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// ImageStore reports which images the agents have, and stores prewarm requests.
type ImageStore interface {
	// Images counts the nodes that have each image. With a node, it counts only that one.
	Images(ctx context.Context, node task.NodeID) (Images, error)
	// Wish stores a request for warm containers. Refusals are *task.Error.
	Wish(ctx context.Context, w state.Wish) error
	// Room reports how many of the requested warm containers the nodes can hold.
	Room() Room
}

// Room describes how many of the requested warm containers the available nodes can hold.
type Room struct {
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
	Image         string
	Nodes, Parked int
}

// images serves GET /v2/images.
func (h *Handler) images(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	q, err := query(r, []string{"node"})
	if err != nil {
		return err
	}
	var node task.NodeID
	if name := first(q, "node"); name != "" {
		n, err := h.findNode(r, name)
		if err != nil {
			return err
		}
		node = n.ID
	}
	found, err := h.cfg.Images.Images(r.Context(), node)
	if err != nil {
		return err
	}
	list := api.ImageList{Images: []api.Image{}, More: found.More}
	sn := h.cfg.Reader.Snapshot()
	for _, c := range found.Counts {
		v := api.Image{Image: c.Image, Nodes: c.Nodes, Parked: c.Parked}
		if requested, ok := sn.Wish(c.Image); ok {
			v.Warm = requested.Count
		}
		list.Images = append(list.Images, v)
	}
	if node == "" {
		list.Notes = h.prewarmNotes(list.Images)
	}
	h.json(w, r, http.StatusOK, list)
	return nil
}

// warm serves POST /v2/images/warm.
func (h *Handler) warm(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	if _, err := query(r, nil); err != nil {
		return err
	}
	body, err := readBody(w, r, api.MaxBodyWarm)
	if err != nil {
		return err
	}
	prewarm, err := h.parse.prewarmRequest(body)
	if err != nil {
		return err
	}
	prewarm.Owner = exchangeOf(r).owner
	if prewarm.Count > 0 { // a request that was allowed earlier can always be ended
		if err := h.sync(r.Context()); err != nil { // the ceilings may have been lowered a moment ago
			return err
		}
		if err := permitImage(h.cfg.Registries, h.cfg.Reader.Snapshot().CeilingsOf(prewarm.Owner), prewarm.Owner, prewarm.Spec.Image); err != nil {
			return err
		}
	}
	if err := h.cfg.Images.Wish(r.Context(), prewarm); err != nil {
		return err
	}
	answer := api.WarmAnswer{Image: prewarm.Spec.Image, Count: prewarm.Count}
	if prewarm.Count > 0 {
		answer.Notes = h.notesFor(r.Context(), answer)
	}
	h.json(w, r, http.StatusOK, answer)
	return nil
}

// prewarmRequest parses the body of POST /v2/images/warm. The error is a *task.Error that
// lists every fault.
func (p *parser) prewarmRequest(body []byte) (state.Wish, error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return state.Wish{}, f.Err()
	}
	o := strictjson.FieldsOf(root, f)
	spec := task.Spec{Image: image(o, "image", parseImage)}
	if v := o.Take("count"); v == nil {
		f.Add(o.At("count"), "", "is missing; it is the number of warm containers in the whole cluster, and 0 cancels the request")
	}
	count, _ := o.Count("count", 0, state.MaxWishCount)
	o.Done()
	return state.Wish{Spec: spec.WithDefaults(task.V2, false), Count: int(count)}, f.Err()
}
