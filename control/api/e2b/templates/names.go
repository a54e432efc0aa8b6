package templates

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/cluster/settings"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// A name without a tag has the tag "default" in E2B, and "latest" in ECS.
const (
	defaultTag = "default"
	LatestTag  = "latest"
)

// Base is the template of a caller who names none.
const Base = "base"

// Code is the default template of E2B's code interpreter. Unlike Base, this name may also be given to a caller's template.
const Code = "code-interpreter-v1"

// IsBuiltIn reports whether the cluster's settings define a template.
func IsBuiltIn(template string) bool { return template == Base || template == Code }

// StoredName returns the full name of the stored image behind a template or a snapshot. As in E2B, names are case-insensitive.
func StoredName(templateID string) (string, error) {
	text := templateID
	if !task.IsStoredImage(text) {
		name, tag, tagged := strings.Cut(text, ":")
		if text = strings.ToLower(name); tagged && tag != defaultTag {
			text += ":" + tag
		}
	}
	if text == Base {
		return "", e2b.Invalid("the template base is the cluster's setting e2b_image, so choose another name")
	}
	name, err := codec.ParseStoredName(text)
	if err != nil {
		return "", e2b.Invalid("the template's name %.100q %v", templateID, err)
	}
	return name, nil
}

// ID is the inverse of StoredName. It returns any other reference of an image unchanged.
func ID(image string) string {
	short := strings.TrimSuffix(strings.TrimPrefix(image, task.StoredImagePrefix), ":"+LatestTag)
	if back, _ := StoredName(short); back != image {
		return image
	}
	return short
}

// findTemplate returns the caller's stored image with that name, or nil. It sees every change that was made before the request.
func findTemplate(env *e2b.Env, r *route.Request, template string) (*state.ImageName, error) {
	name, _ := StoredName(template)
	if name == "" {
		return nil, nil
	}
	if err := env.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	return env.State.Snapshot().Images().Name(r.Caller.Owner, name), nil
}

// NotFound returns the error for a missing template. Mastra recognises it by the words "not found".
func NotFound(template, more string) *e2b.Error {
	return &e2b.Error{Status: http.StatusNotFound, Message: fmt.Sprintf("the template %.300q was not found: your key has no template with this name%s", template, more)}
}

// PresetFor returns the image and the resources for a sandbox. A template that is neither built in nor a stored image of
// the caller is taken for the reference of an image.
func PresetFor(env *e2b.Env, r *route.Request, template string) (settings.E2B, error) {
	n, err := findTemplate(env, r, template)
	preset := env.Policy().E2B
	if n != nil {
		preset = withResources(preset, n.Template)
		preset.Image = n.Name
	} else if template == Code {
		preset = preset.ForCode()
	} else if template != Base {
		preset.Image = template
	}
	return preset, err
}

// withResources applies a template's CPU and memory limits to the preset, and caps the reservations at those limits. It ignores parse
// errors, because the settings were validated when they were set.
func withResources(preset settings.E2B, t state.Template) settings.E2B {
	if t.CPUs > 0 {
		preset.CPUs = strconv.FormatInt(t.CPUs, 10)
		if reserved, _ := api.ParseCPU(preset.CPUReservation); reserved > t.CPUs*1000 {
			preset.CPUReservation = preset.CPUs
		}
	}
	if t.MemoryMB > 0 {
		preset.Memory = fmt.Sprintf("%dMiB", t.MemoryMB)
		if reserved, _ := api.ParseSize(preset.MemoryReservation); reserved > t.MemoryMB<<20 {
			preset.MemoryReservation = ""
		}
	}
	return preset
}
