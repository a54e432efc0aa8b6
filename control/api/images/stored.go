package images

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Stored serves the images that callers keep in the cluster.
type Stored struct {
	*route.Env
	Images *images.Service
}

// Routes returns the routes of the resource.
func (h *Stored) Routes() []route.Route {
	layer := route.BodyLimit{Bytes: api.MaxImageBytes, Name: "a layer", Streamed: true, Drained: true}
	config := route.BodyLimit{Bytes: api.MaxImageConfig, Name: "the configuration of an image"}
	return []route.Route{
		{Method: "POST", Path: "/v2/images/plan", Role: access.Run, Handle: h.plan, Body: route.UpTo(api.MaxBodyV2), Audit: route.AuditNever},
		{Method: "PUT", Path: "/v2/images/layers/:digest", Role: access.Run, Handle: h.putLayer, Body: layer},
		{Method: "DELETE", Path: "/v2/images/layers", Role: access.Run, Handle: h.prune},
		{Method: "PUT", Path: "/v2/images/stored", Role: access.Run, Handle: h.store, Query: "name", Body: config},
		{Method: "GET", Path: "/v2/images/stored", Role: access.Run, Handle: h.list, Query: "owner limit cursor"},
		{Method: "DELETE", Path: "/v2/images/stored", Role: access.Run, Handle: h.remove, Query: "name owner"},
	}
}

// ready refuses a request if the cluster cannot store images.
func (h *Stored) ready(r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	return h.Images.Ready()
}

// readyFor is like ready, but also refuses an image that the caller would not be allowed to run, if its name is known.
func (h *Stored) readyFor(r *route.Request, name string) error {
	r.Details = []slog.Attr{slog.String("image", name)}
	if err := h.ready(r); err != nil || name == "" {
		return err
	}
	return h.Submitter.Admission.PermitStoredName(r.Caller.Owner, name)
}

// plan serves POST /v2/images/plan.
func (h *Stored) plan(w http.ResponseWriter, r *route.Request) error {
	push, err := route.Parse(r, codec.ParsePush)
	if err != nil {
		return err
	}
	if err := h.readyFor(r, push.Name); err != nil {
		return err
	}
	plan, err := h.Images.Plan(r.Context(), r.Caller.Owner, push)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, plan)
}

// putLayer serves PUT /v2/images/layers/{digest}.
func (h *Stored) putLayer(w http.ResponseWriter, r *route.Request) error {
	digest := r.PathValue("digest")
	if !codec.IsDigest(digest) {
		return route.BadParameter("digest", codec.DigestForm)
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	if err := h.ready(r); err != nil {
		return err
	}
	return route.NoContent(w, h.Images.PutLayer(r.Context(), r.Caller.Owner, digest, body))
}

// store serves PUT /v2/images/stored.
func (h *Stored) store(w http.ResponseWriter, r *route.Request) error {
	config, err := r.ReadBody()
	if err != nil {
		return err
	}
	name, err := nameIn(r)
	if err != nil {
		return err
	}
	if err := h.readyFor(r, name); err != nil {
		return err
	}
	image, err := h.Images.Store(r.Context(), state.ImageName{Owner: r.Caller.Owner, Name: name, CreatedBy: r.Caller.Key}, config)
	if err != nil {
		return err
	}
	r.Details = append(r.Details, slog.String("image_digest", image.Digest))
	return route.WriteJSON(w, http.StatusOK, image)
}

// list serves GET /v2/images/stored.
func (h *Stored) list(w http.ResponseWriter, r *route.Request) error {
	selected, errOwner := h.State.Select(r, "images")
	limit, errLimit := r.Limit(100, 1000)
	if err := cmp.Or(errOwner, errLimit); err != nil {
		return err
	}
	cursor, err := base64.RawURLEncoding.DecodeString(r.Query.Get("cursor"))
	fromName, fromOwner, ok := strings.Cut(string(cursor), " ")
	if err != nil || !ok && len(cursor) > 0 {
		return route.BadCursor()
	}
	owner, everybody := selected.Owner, selected.Owner == history.AllOwners
	if !everybody {
		fromOwner = owner
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	all, list := h.State.Snapshot().Images(), api.StoredImageList{Images: []api.StoredImage{}}
	_, list.UnusedBytes = images.Unused(all, r.Caller.Owner)
	for n := range all.NamesFrom(fromOwner, fromName) {
		if !everybody && n.Owner != owner {
			break
		}
		if len(list.Images) == limit {
			list.Next = base64.RawURLEncoding.EncodeToString([]byte(n.Name + " " + n.Owner))
			break
		}
		list.Images = append(list.Images, images.Describe(all, n))
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// remove serves DELETE /v2/images/stored.
func (h *Stored) remove(w http.ResponseWriter, r *route.Request) error {
	name, errName := nameIn(r)
	owner, errOwner := route.OwnerIn(r)
	if err := cmp.Or(errName, errOwner); err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("image", name), slog.String("image_owner", owner)}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	before := h.State.Snapshot()
	image := before.Images().Name(owner, name)
	if image == nil {
		return route.Refusal(api.CodeNotFound, fmt.Sprintf("%s has no image %s: `ecsctl images ls` lists its images", route.OwnerText(r, owner), name))
	}
	if err := h.Change(r.Context(), state.RemoveImage{Owner: owner, Name: name}, "remove the image "+name); err != nil {
		return err
	}
	route.NoteHeldLayers(w, before, h.State.Snapshot(), owner, image.Digest)
	uses := func(s *task.Spec) bool {
		spec := *s // Resolve changes it
		return before.Images().Resolve(owner, &spec) == nil && h.State.Snapshot().Images().Resolve(owner, &spec) != nil
	}
	route.NoteSchedules(w, h.State.Snapshot(), owner, "the image "+name, uses)
	return route.NoContent(w, nil)
}

// prune serves DELETE /v2/images/layers.
func (h *Stored) prune(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	pruned, err := h.Images.Prune(r.Context(), r.Caller.Owner)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, pruned)
}

// nameIn returns the full name of the image in the query.
func nameIn(r *route.Request) (string, error) {
	name, err := codec.ParseStoredName(r.Query.Get("name"))
	if err != nil {
		return "", route.BadParameter("name", err.Error())
	}
	return name, nil
}
