package gce

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// free are fields whose texts never refer to a resource.
var free = []string{"name", "description", "labels", "metadata", "selfLink", "fingerprint", "creationTimestamp", "sourceInstanceTemplate", "users", "subnetworks"}

// eachReference calls visit for each text in a resource that names another one, with the
// text's path in the resource, and replaces it by what visit returns.
func (s *Server) eachReference(path string, value any, visit func(path, target string) (string, *apiError)) (any, *apiError) {
	switch value := value.(type) {
	case map[string]any:
		for key, inner := range value {
			if slices.Contains(free, key) {
				continue
			}
			next, fault := s.eachReference(path+"."+key, inner, visit)
			if fault != nil {
				return nil, fault
			}
			value[key] = next
		}
	case []any:
		for i, inner := range value {
			next, fault := s.eachReference(fmt.Sprintf("%s[%d]", path, i), inner, visit)
			if fault != nil {
				return nil, fault
			}
			value[i] = next
		}
	case string:
		if target := s.reference(value); target != "" {
			return visit(path, target)
		}
	}
	return value, nil
}

// finishBody checks labels and references of a resource, and makes full URLs of partial ones
// as the API does.
func (s *Server) finishBody(r *record) *apiError {
	if fault := checkLabels(r.body); fault != nil {
		return fault
	}
	_, fault := s.eachReference("resource", r.body, func(path, target string) (string, *apiError) {
		return link(target), cmp.Or(s.company.checkSharing(r, path, target), s.usable(path, target))
	})
	return fault
}

// usable says whether a new or changed resource may refer to the target.
func (s *Server) usable(field, target string) *apiError {
	_, kind, _ := cutPlace(target)
	if collections[kind] == nil {
		return nil
	}
	r := s.resources[target]
	if r == nil {
		return invalidf(field, link(target), "The referenced %s resource cannot be found.", strings.TrimSuffix(kind, "s"))
	}
	if r.changing {
		return notReady(target)
	}
	return nil
}

// user returns the path of a resource that refers to another one and so keeps it from being
// deleted, or "".
func (s *Server) user(r *record) string {
	if users, _ := r.body["users"].([]any); len(users) > 0 {
		return s.reference(fmt.Sprint(users[0]))
	}
	var users []string
	for path, other := range s.resources {
		_, kind, _ := cutPlace(path)
		if other == r || kind == "instanceTemplates" {
			continue
		}
		s.eachReference("", other.body, func(_, target string) (string, *apiError) {
			if target == r.path {
				users = append(users, path)
			}
			return link(target), nil
		})
	}
	if len(users) == 0 {
		return ""
	}
	return slices.Min(users)
}

// The rules of labels: https://cloud.google.com/compute/docs/labeling-resources#requirements
var (
	labelKey   = regexp.MustCompile(`^[\p{Ll}\p{Lo}][\p{Ll}\p{Lo}\p{N}_-]{0,62}$`)
	labelValue = regexp.MustCompile(`^[\p{Ll}\p{Lo}\p{N}_-]{0,63}$`)
)

// maxLabels is how many labels a resource can have.
const maxLabels = 64

func checkLabels(body map[string]any) *apiError {
	labels, _ := body["labels"].(map[string]any)
	if len(labels) > maxLabels {
		return invalidf("resource.labels", "", "A resource can have at most %d labels.", maxLabels)
	}
	for key, value := range labels {
		text, _ := value.(string)
		if !labelKey.MatchString(key) {
			return invalidf("resource.labels", "", "Label key '%s' violates format constraints. The key must start with a lowercase character, can only contain lowercase letters, numeric characters, underscores and dashes. The key can be at most 63 characters long. International characters are allowed.", key)
		}
		if !labelValue.MatchString(text) {
			return invalidf("resource.labels", "", "Label value '%s' violates format constraints. The value can only contain lowercase letters, numeric characters, underscores and dashes. The value can be at most 63 characters long. International characters are allowed.", text)
		}
	}
	return nil
}
