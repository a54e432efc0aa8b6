package api

import (
	"errors"
	"strings"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/task"
)

// v1 parses the body of POST /v1.1/tasks. With separate, it parses that of /v1.0/tasks,
// which has the tag in a member of its own. The error is a *task.Error that lists every
// fault.
func (p *parser) v1(body []byte, separate bool) (request, error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return request{}, f.Err()
	}
	route := "v1.1"
	if separate {
		route = "v1.0"
	}
	r := request{api: task.V1, canonical: func() []byte { return strictjson.Canonical(route, root) }}
	o := strictjson.FieldsOf(root, f)
	if separate {
		r.spec.Image = imageAndTag(o)
	} else {
		r.spec.Image = image(o, "docker_image", parseTagged)
	}
	r.spec.Command = o.Texts("cmd")
	switch _, there := find(o.Members, "cmd"); {
	case !there:
		f.Add("/cmd", "", "is missing")
	case r.spec.Command != nil && len(r.spec.Command) == 0:
		f.Add("/cmd", "", "must not be empty")
	case len(r.spec.Command) > 0 && r.spec.Command[0] == "":
		f.Add("/cmd/0", "", "must not be empty")
	}
	if nested := o.Object("creds"); nested != nil {
		r.secrets.Auth = credentials(nested)
	}
	o.Done()
	r.spec.DefaultCaps = true
	r.spec.MaxOutput = task.V1MaxOutput
	r.spec.InfrastructureRetries = task.DefaultRetries
	return r, f.Err()
}

// imageAndTag reads the two members that name the image in API v1.0.
func imageAndTag(o *strictjson.Fields) string {
	before := len(o.Faults.List)
	repository := image(o, "docker_image", func(s string) (string, error) { return s, parseRepository(s) })
	tag := image(o, "tag", func(s string) (string, error) {
		if _, err := parseReference("a.b/c:" + s); err != nil || strings.Contains(s, "@") {
			return "", errors.New(`is not a tag such as "latest"`)
		}
		return s, nil
	})
	if len(o.Faults.List) > before {
		return ""
	}
	ref := repository + ":" + tag
	if _, err := parseTagged(ref); err != nil {
		o.Faults.Add(o.At("docker_image"), task.CodeImageRef, "%v", err)
	}
	return ref
}
