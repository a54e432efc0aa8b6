package gce

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// bucket is a bucket of Cloud Storage with its objects by name.
type bucket struct {
	body    map[string]any
	objects map[string]*object
}

type object struct {
	body    map[string]any
	content []byte
	creator string // as IAM policies name it
}

// bucketName has the rules of https://cloud.google.com/storage/docs/buckets#naming for names
// without dots.
var bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{1,61}[a-z0-9]$`)

// storage serves Cloud Storage.
func (s *Server) storage(c *call) (any, *apiError) {
	switch c.method.ID {
	case "storage.buckets.insert":
		return s.insertBucket(c)
	case "storage.buckets.list":
		return s.listBuckets(c)
	}
	b := s.buckets[c.vars["bucket"]]
	if b == nil {
		return nil, failf(http.StatusNotFound, "notFound", "The specified bucket does not exist.")
	}
	switch c.method.ID {
	case "storage.buckets.get":
		return b.body, nil
	case "storage.buckets.delete":
		if len(b.objects) > 0 {
			return nil, failf(http.StatusConflict, "conflict", "The bucket you tried to delete is not empty.")
		}
		delete(s.buckets, c.vars["bucket"])
		delete(s.policies, "b/"+c.vars["bucket"])
		return nil, nil
	case "storage.buckets.patch":
		merge(b.body, c.body)
		b.body["metageneration"] = fmt.Sprint(s.number())
		return b.body, nil
	case "storage.buckets.getIamPolicy":
		return s.policy("b/" + c.vars["bucket"]), nil
	case "storage.buckets.setIamPolicy":
		policy, fault := s.setPolicy("b/"+c.vars["bucket"], c.body)
		if fault != nil && fault.Code == http.StatusConflict {
			// https://cloud.google.com/storage/docs/json_api/v1/status-codes#412-precondition-failed
			fault = conditionNotMet("At least one of the pre-conditions you specified did not hold.")
		}
		return policy, fault
	case "storage.objects.list":
		return s.listObjects(c, b)
	case "storage.objects.insert":
		return s.insertObject(c, b)
	}
	return s.objectCall(c, b)
}

func (s *Server) insertBucket(c *call) (any, *apiError) {
	if c.query.Get("project") != s.config.Project {
		return nil, failf(http.StatusBadRequest, "invalid", "Unknown project id: %s", c.query.Get("project"))
	}
	name, _ := c.body["name"].(string)
	if !bucketName.MatchString(name) || strings.HasPrefix(name, "goog") {
		return nil, failf(http.StatusBadRequest, "invalid", "Invalid bucket name: '%s'", name)
	}
	if s.buckets[name] != nil {
		return nil, failf(http.StatusConflict, "conflict", "Your previous request to create the named bucket succeeded and you already own it.")
	}
	if fault := checkLabels(c.body); fault != nil {
		return nil, fault
	}
	body := maps.Clone(c.body)
	setDefaults(body, map[string]any{"location": "US", "storageClass": "STANDARD"})
	body["location"] = strings.ToUpper(fmt.Sprint(body["location"]))
	maps.Copy(body, map[string]any{
		"kind": "storage#bucket", "id": name, "selfLink": "https://www.googleapis.com/storage/v1/b/" + name,
		"projectNumber": fmt.Sprint(s.config.ProjectNumber), "metageneration": "1", "etag": "CAE=",
		"timeCreated": timestamp(), "updated": timestamp(),
	})
	s.buckets[name] = &bucket{body: body, objects: make(map[string]*object)}
	s.policies["b/"+name] = s.bucketPolicy()
	return body, nil
}

// bucketPolicy returns the IAM policy of a new bucket with uniform access:
// https://cloud.google.com/storage/docs/access-control/iam-roles#basic-roles-modifiable
func (s *Server) bucketPolicy() map[string]any {
	owners := []any{"projectEditor:" + s.config.Project, "projectOwner:" + s.config.Project}
	viewers := []any{"projectViewer:" + s.config.Project}
	return map[string]any{"version": 1, "etag": s.fingerprint(), "bindings": []any{
		map[string]any{"role": "roles/storage.legacyBucketOwner", "members": owners},
		map[string]any{"role": "roles/storage.legacyBucketReader", "members": viewers},
		map[string]any{"role": "roles/storage.legacyObjectOwner", "members": slices.Clone(owners)},
		map[string]any{"role": "roles/storage.legacyObjectReader", "members": slices.Clone(viewers)},
	}}
}

func (s *Server) listBuckets(c *call) (any, *apiError) {
	if c.query.Get("project") != s.config.Project {
		return nil, failf(http.StatusBadRequest, "invalid", "Unknown project id: %s", c.query.Get("project"))
	}
	var items []any
	for _, name := range slices.Sorted(maps.Keys(s.buckets)) {
		if strings.HasPrefix(name, c.query.Get("prefix")) {
			items = append(items, s.buckets[name].body)
		}
	}
	return listOf("storage#buckets", items), nil
}

func listOf(kind string, items []any) map[string]any {
	result := map[string]any{"kind": kind}
	if len(items) > 0 {
		result["items"] = items
	}
	return result
}
