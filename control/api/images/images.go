// Package images serves what is below /v2/images: the list of the agents' images, the requests for warm containers, stored
// images, and logins for registries. It also serves the commit of a task, which makes a stored image.
package images

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth/revoked"
	"ecs/control/codec"
	"ecs/control/dispatch"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Backend knows which images the agents have, and stores prewarm requests; see scheduler.Scheduler.
type Backend interface {
	Images(ctx context.Context, node task.NodeID) (api.ImageList, error)
	Prewarm(ctx context.Context, w state.Prewarm) error
	WarmCapacity() dispatch.WarmCapacity
}

// Resource serves /v2/images.
type Resource struct {
	*route.Env
	Images Backend
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/images", Role: access.Operate, Handle: h.list, Query: "node"},
		{Method: "POST", Path: "/v2/images/warm", Role: access.Operate, Handle: h.warm, Query: "owner", Body: route.UpTo(api.MaxBodyWarm)},
	}
}

// list serves GET /v2/images.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	var node task.NodeID
	if name := r.Query.Get("node"); name != "" {
		n, err := h.State.FindNode(r, name)
		if err != nil {
			return err
		}
		node = n.ID
	}
	list, err := h.Images.Images(r.Context(), node)
	if err != nil {
		return err
	}
	for i, image := range list.Images {
		for _, requested := range h.State.Snapshot().PrewarmsOf(image.Image) {
			list.Images[i].Warm += requested.Count
		}
	}
	if node == "" {
		list.Notes = h.prewarmNotes(list.Images)
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// warm serves POST /v2/images/warm.
func (h *Resource) warm(w http.ResponseWriter, r *route.Request) error {
	prewarm, err := route.Parse(r, codec.ParsePrewarm)
	if err != nil {
		return err
	}
	if prewarm.Owner, err = route.OwnerIn(r); err != nil {
		return err
	}
	if prewarm.Count > 0 && prewarm.Owner != r.Caller.Owner {
		return route.Refusal(api.CodeBadRequest, "another owner's request can only be removed, with a count of 0")
	}
	if r.Caller.Key != r.Caller.Owner {
		prewarm.SubmittedBy = r.Caller.Key
	}
	if err := h.State.Sync(r.Context()); err != nil { // the ceilings or the requests may have changed a moment ago
		return err
	}
	if err := h.permitPrewarm(h.State.Snapshot(), prewarm); err != nil {
		return err
	}
	if err := h.Images.Prewarm(r.Context(), prewarm); err != nil {
		return err
	}
	answer := api.WarmAnswer{Image: prewarm.Spec.Image, Count: prewarm.Count}
	if prewarm.Count > 0 {
		answer.Notes = h.notesFor(r.Context(), answer)
	} else {
		answer.Notes = remainingRequests(h.State.Snapshot(), answer.Image)
	}
	return route.WriteJSON(w, http.StatusOK, answer)
}

// permitPrewarm refuses a request for an image that its owner may not use or does not have.
func (h *Resource) permitPrewarm(sn *state.Snapshot, w state.Prewarm) error {
	// An older log version has one request for each name, and another owner's stored image of that name is another image.
	if others := sn.PrewarmsOf(w.Spec.Image); sn.LogVersion() < state.LogVersionOwnPrewarms &&
		task.IsStoredImage(w.Spec.Image) && len(others) > 0 && others[0].Owner != w.Owner {
		return state.ErrLogVersionPending(fmt.Sprintf("%s has requested warm containers of its own %s, and a second request for that name", others[0].Owner, w.Spec.Image))
	}
	if w.Count == 0 { // a request can be removed even if its image is now forbidden
		return nil
	}
	if err := intake.PermitImage(h.Policy().Registries, sn.CeilingsOf(w.Owner), w.Owner, w.Spec.Image); err != nil {
		return err
	}
	return sn.Images().Resolve(w.Owner, &w.Spec)
}

// remainingRequests explains why a name still has warm containers. Only operators get these notes, and they see all names.
func remainingRequests(sn *state.Snapshot, image string) (notes []string) {
	for _, w := range sn.PrewarmsOf(image) {
		notes = append(notes, fmt.Sprintf("%s still requests %d of %s; an admin can remove that with `ecsctl images warm %[3]s --count 0 --owner %[1]s`", w.Owner, w.Count, image))
	}
	return notes
}

// maxNamed is how many images one note names.
const maxNamed = 3

// notesTimeout limits how long the answer to a prewarm request waits for the leader. The
// request has already been stored.
const notesTimeout = time.Second

// notesFor returns notes about a new prewarm request. Only the leader knows which images
// the nodes have. If it can't be reached, the notes say nothing about images.
func (h *Resource) notesFor(ctx context.Context, made api.WarmAnswer) []string {
	ctx, cancel := context.WithTimeout(ctx, notesTimeout)
	defer cancel()
	var requested []api.Image
	found, err := h.Images.Images(ctx, "")
	if err != nil {
		h.Log.DebugContext(ctx, "cannot find out which nodes have the image of a prewarm request", "image", made.Image, "err", err)
	}
	for _, c := range found.Images {
		if c.Image == made.Image {
			requested = append(requested, api.Image{Image: c.Image, Nodes: c.Nodes, Parked: c.Parked, Warm: made.Count})
		}
	}
	return h.prewarmNotes(requested)
}

// prewarmNotes explains what prevents warm containers at the moment, and what to do.
// These notes are not errors, because nodes and images may be added later.
func (h *Resource) prewarmNotes(images []api.Image) []string {
	capacity := h.Images.WarmCapacity()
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
		notes = append(notes, fmt.Sprintf("%d warm containers are requested, but when they are distributed round-robin, the nodes have capacity for only %d: %s",
			capacity.Requested, capacity.Fits, capacityAdvice(capacity)))
	}
	sn := h.State.Snapshot()
	for _, image := range images {
		for _, w := range sn.PrewarmsOf(image.Image) {
			if why := revoked.WhyPrewarm(sn, w); why != "" {
				notes = append(notes, fmt.Sprintf("the request of %s for %s has no effect: %s", w.Owner, image.Image, why))
			}
		}
	}
	if absent := missingImages(images); absent != "" {
		notes = append(notes, fmt.Sprintf("no node has reported that it has %s yet; the nodes that need it pull it, with the credentials from `ecsctl images login` if there are any. "+
			"If that fails, they start no containers, and the agent's log has the reason", absent))
	}
	return notes
}

// capacityAdvice suggests how to fit more containers. Nodes on which warm
// containers are disabled are counted in the distribution, too, because that makes them
// pull the image.
func capacityAdvice(capacity dispatch.WarmCapacity) string {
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
