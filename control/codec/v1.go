package codec

import (
	"errors"
	"strings"

	"ecs/control/codec/strictjson"
	"ecs/internal/task"
)

// ParseTaskV1 parses the body of POST /v1.1/tasks. With separateTag, it parses that of
// /v1.0/tasks, which has the tag of the image in a member of its own.
func ParseTaskV1(body []byte, separateTag bool) (Request, error) {
	r := Request{API: task.V1, Spec: task.Spec{DefaultCaps: true, InfrastructureRetries: task.DefaultRetries,
		Resources: task.Resources{Memory: task.DefaultV1Memory}}}
	err := strictjson.Parse(body, func(o *strictjson.Fields) {
		s, route, root := &r.Spec, "v1.1", o.Value
		if separateTag {
			route, s.Image = "v1.0", imageAndTag(o)
		} else {
			s.Image = image(o, "docker_image", parseTagged)
		}
		r.Canonical = func() []byte { return strictjson.Canonical(route, root) }
		s.Command = o.Texts("cmd")
		switch {
		case o.Member("cmd") == nil:
			o.Faults.Add("/cmd", "", "is missing")
		case s.Command != nil && len(s.Command) == 0:
			o.Faults.Add("/cmd", "", "must not be empty")
		case len(s.Command) > 0 && s.Command[0] == "":
			o.Faults.Add("/cmd/0", "", "must not be empty")
		}
		if nested := o.Object("creds"); nested != nil {
			r.Secrets.Auth = credentials(nested)
		}
	})
	return r, err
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
