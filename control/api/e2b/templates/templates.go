// Package templates serves E2B's calls that build, list, tag and remove templates. Package control/sandbox/templates runs the builds.
package templates

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/proto/api"
)

// maxTags is how many tags one request may have.
const maxTags = 16

// Resource serves the calls. Every stored image of the caller is a template.
type Resource struct {
	*e2b.Env
	Images *images.Service
}

// Protocol returns the protocol of these calls.
func (h *Resource) Protocol() route.Protocol {
	p := h.NewProtocol(func(r *http.Request) bool { return e2b.Root(r.URL.Path) == "templates" && !e2b.Enters(r) }, []route.Route{
		{Method: "GET", Path: "/templates", Handle: h.listTemplates},
		{Method: "GET", Path: "/v2/templates", Handle: h.listTemplates},
		{Method: "POST", Path: "/v3/templates", Handle: h.requestBuild},
		{Method: "POST", Path: "/templates/tags", Handle: h.assignTags},
		{Method: "PUT", Path: uploadPath, Handle: h.putFiles, Body: route.BodyLimit{Bytes: api.MaxImageBytes, Name: "the upload", Streamed: true}},
		{Method: "POST", Path: "/v2/templates/*rest", Handle: firstOf(pattern{"/v2/templates/{id}/builds/{build}", h.startBuild})},
		{Method: "GET", Path: "/templates/*rest", Handle: firstOf(
			pattern{"/templates/aliases/{id}", h.getAlias},
			pattern{"/templates/{id}/tags", h.listTags},
			pattern{"/templates/{id}/files/{hash}", h.offerUpload},
			pattern{"/templates/{id}/builds/{build}/status", h.buildStatus})},
		{Method: "DELETE", Path: "/templates/*rest", Handle: firstOf(
			pattern{"/templates/tags", h.removeTags},
			pattern{"/templates/{id}", h.removeTemplate})},
	})
	p.Identify = h.identifyBuilder
	return p
}

// pattern is a path that the router cannot match, because a parameter may have an escaped slash, or stands where
// another path has a fixed word.
type pattern struct {
	path   string
	handle route.Handler
}

// firstOf returns a handler that calls the first of the patterns that matches.
func firstOf(patterns ...pattern) route.Handler {
	return func(w http.ResponseWriter, r *route.Request) error {
		matches := func(want, got string) bool {
			if want == "" || want[0] != '{' {
				return want == got
			}
			value, err := url.PathUnescape(got)
			r.SetPathValue(strings.Trim(want, "{}"), value)
			return err == nil
		}
		for _, p := range patterns {
			if slices.EqualFunc(strings.Split(p.path, "/"), strings.Split(r.URL.EscapedPath(), "/"), matches) {
				r.Action = p.path
				return p.handle(w, r)
			}
		}
		return e2b.ServeUnknown(w, r)
	}
}

// mayStore refuses a request if the cluster cannot store images, or the caller may not run images with these names.
func (h *Resource) mayStore(r *route.Request, names ...string) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	registries := h.Policy().Registries
	for _, image := range names {
		if err := intake.PermitImage(registries, h.State.Snapshot().CeilingsOf(r.Caller.Owner), r.Caller.Owner, image); err != nil {
			return err
		}
	}
	return h.Images.Ready()
}

// existing is like findTemplate, but fails if there is no such template.
func (h *Resource) existing(r *route.Request, template string) (*state.ImageName, error) {
	n, err := findTemplate(h.Env, r, template)
	if n == nil && err == nil {
		return nil, NotFound(template, "")
	}
	return n, err
}

func (h *Resource) getAlias(w http.ResponseWriter, r *route.Request) error {
	id := r.PathValue("id")
	if !IsBuiltIn(id) {
		n, err := h.existing(r, id)
		if err != nil {
			return err
		}
		id = ID(n.Name)
	}
	return route.WriteJSON(w, http.StatusOK, map[string]any{"templateID": id, "public": IsBuiltIn(id)})
}

// removeTemplate removes one tag of a template. Its other tags stay, because each is listed as a separate template or snapshot.
func (h *Resource) removeTemplate(w http.ResponseWriter, r *route.Request) error {
	n, err := h.existing(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	return route.NoContent(w, h.removeNames(r, n.Name))
}

func (h *Resource) removeNames(r *route.Request, names ...string) error {
	auditNames(r, names)
	for _, name := range names {
		if err := h.Change(r.Context(), state.RemoveImage{Owner: r.Caller.Owner, Name: name}, "remove the image "+name); err != nil {
			return err
		}
	}
	return nil
}

func auditNames(r *route.Request, names []string) {
	r.Details = []slog.Attr{slog.String("image", strings.Join(names, " "))}
}

// namesWith returns the caller's names that begin with prefix, and reserves the memory for an answer that describes them.
func (h *Resource) namesWith(r *route.Request, prefix string) (names []*state.ImageName, err error) {
	const bytesEach = 2 << 10
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	for n := range h.State.Snapshot().Images().NamesFrom(r.Caller.Owner, prefix) {
		if n.Owner != r.Caller.Owner || !strings.HasPrefix(n.Name, prefix) {
			break
		}
		names = append(names, n)
	}
	return names, h.Reserve(r, bytesEach*int64(len(names)))
}

func (h *Resource) listTemplates(w http.ResponseWriter, r *route.Request) error {
	names, err := h.namesWith(r, "")
	if err != nil {
		return err
	}
	all := []map[string]any{}
	for _, n := range names {
		id, preset := ID(n.Name), withResources(h.Policy().E2B, n.Template)
		milliCPU, _ := api.ParseCPU(preset.CPUs) // both were checked when they were set
		memory, _ := api.ParseSize(preset.Memory)
		all = append(all, map[string]any{"templateID": id, "aliases": []string{id}, "names": []string{id}, "buildID": buildIDOf(n),
			"cpuCount": (milliCPU + 999) / 1000, "memoryMB": memory >> 20, "createdAt": n.CreatedAt, "updatedAt": n.CreatedAt,
			// Clients require these too.
			"buildStatus": state.BuildReady, "envdVersion": e2b.EnvdVersion, "public": false, "diskSizeMB": 0, "buildCount": 1, "spawnCount": 0,
			"createdBy": nil, "lastSpawnedAt": nil})
	}
	return route.WriteJSON(w, http.StatusOK, all)
}

// asUUID formats 32 hexadecimal digits. The SDK for Python refuses ids of builds that have another form.
func asUUID(digits string) string {
	d := fmt.Sprintf("%032s", digits)
	return strings.Join([]string{d[:8], d[8:12], d[12:16], d[16:20], d[20:32]}, "-")
}

// buildIDOf returns the id of an image's build. A pushed or committed image has no build, so its id is derived from the digest.
func buildIDOf(n *state.ImageName) string {
	return cmp.Or(n.Template.Build, asUUID(strings.TrimPrefix(n.Digest, "sha256:")))
}

// withTags returns the name of a template's stored image for each of the tags. It ignores a tag in the template's own name.
func withTags(template string, tags []string) (names []string, err error) {
	if len(tags) == 0 || len(tags) > maxTags {
		return nil, e2b.Invalid("the request needs 1 to %d tags", maxTags)
	}
	untagged, _, _ := strings.Cut(template, ":")
	for _, tag := range tags {
		name, err := StoredName(untagged + ":" + tag)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// tagsOf returns the tags of stored names, as clients know them.
func tagsOf(names ...string) (tags []string) {
	for _, name := range names {
		_, tag, _ := strings.Cut(ID(name), ":")
		tags = append(tags, cmp.Or(tag, defaultTag))
	}
	return tags
}

func (h *Resource) listTags(w http.ResponseWriter, r *route.Request) error {
	name, err := StoredName(r.PathValue("id"))
	if err != nil {
		return err
	}
	untagged, _, _ := strings.Cut(name, ":")
	names, err := h.namesWith(r, untagged+":")
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return NotFound(r.PathValue("id"), "")
	}
	var all []map[string]any
	for _, n := range names {
		all = append(all, map[string]any{"tag": tagsOf(n.Name)[0], "buildID": buildIDOf(n), "createdAt": n.CreatedAt})
	}
	return route.WriteJSON(w, http.StatusOK, all)
}

// parseTags parses a body with tags and a template. The parameter member is the JSON key under which the template is named.
func parseTags(r *route.Request, member string) (template string, names []string, err error) {
	var tags []string
	if err := e2b.ParseMembers(r.Body, map[string]any{member: &template, "tags": &tags}); err != nil {
		return "", nil, err
	}
	names, err = withTags(template, tags)
	return template, names, err
}

func (h *Resource) assignTags(w http.ResponseWriter, r *route.Request) error {
	template, names, err := parseTags(r, "target")
	if err != nil {
		return err
	}
	target, err := h.existing(r, template)
	if err != nil {
		return err
	}
	auditNames(r, names)
	for _, name := range names {
		n := *target
		n.Name, n.CreatedBy = name, r.Caller.Key
		if err := h.Change(r.Context(), state.NameImage{ImageName: n}, "store the image "+name); err != nil {
			return err
		}
	}
	return route.WriteJSON(w, http.StatusCreated, map[string]any{"buildID": buildIDOf(target), "tags": tagsOf(names...)})
}

func (h *Resource) removeTags(w http.ResponseWriter, r *route.Request) error {
	_, names, err := parseTags(r, "name")
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, err := h.existing(r, ID(name)); err != nil {
			return err
		}
	}
	return route.NoContent(w, h.removeNames(r, names...))
}
