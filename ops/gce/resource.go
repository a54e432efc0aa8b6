package gce

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"
)

// resource is one thing in the project that a cluster needs. Its functions may be called
// in any state of it.
type resource struct {
	kind, name string
	// look returns its state, or nil if it does not exist.
	look   func(context.Context) (*found, error)
	create func(context.Context) error
	// update changes what differs. nil: it can't be changed.
	update func(context.Context) error
	// remove deletes it. nil: it ends with another resource.
	remove func(context.Context) error
}

func (r *resource) String() string { return r.kind + " " + r.name }

// found is the state of an existing resource.
type found struct {
	state   string   // for people; may be empty
	foreign bool     // it has our name, but ecsctl has not made it
	differs []string // what is not as wanted: "field: VALUE, want VALUE"
}

// getter and changer are the requests of the Compute client.
type getter[T any] interface {
	Do(...googleapi.CallOption) (*T, error)
}

type changer interface {
	Do(...googleapi.CallOption) (*compute.Operation, error)
}

// calls are the requests for one resource of the Compute API. id is the request's id.
type calls[T any] struct {
	get    getter[T]
	insert func(id string) changer
	delete func(id string) changer
	// patch changes an existing resource; nil: it has no such request.
	patch func(id string, have *T) changer
	state func(*T) string // may be nil
}

// computeResource describes a resource of the Compute API. Fields that want does not set
// are not compared.
func computeResource[T any](m *Manager, kind, name string, want *T, c calls[T]) *resource {
	r := &resource{kind: kind, name: name}
	var have *T
	r.look = func(ctx context.Context) (*found, error) {
		err := m.request(ctx, "look for "+r.String(), func() (err error) { have, err = c.get.Do(); return err })
		if missing(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		f := &found{}
		if f.foreign, f.differs, err = m.compare(want, have); err != nil {
			return nil, fmt.Errorf("compare %s: %w", r, err)
		}
		if c.state != nil {
			f.state = c.state(have)
		}
		return f, nil
	}
	do := func(verb string, send func(id string) changer) func(context.Context) error {
		return func(ctx context.Context) error {
			return m.change(ctx, verb+" "+r.String(), func(id string) (*compute.Operation, error) { return send(id).Do() })
		}
	}
	r.create, r.remove = do("create", c.insert), do("remove", c.delete)
	if c.patch != nil {
		r.update = func(ctx context.Context) error {
			return m.change(ctx, "change "+r.String(), func(id string) (op *compute.Operation, err error) {
				if have, err = c.get.Do(); err != nil { // with the current fingerprint
					return nil, err
				}
				return c.patch(id, have).Do()
			})
		}
	}
	return r
}

// compare returns whether a resource belongs to somebody else, and its differences from
// what is wanted.
func (m *Manager) compare(want, have any) (foreign bool, differs []string, err error) {
	wanted, err := members(want)
	if err != nil {
		return false, nil, err
	}
	had, err := members(have)
	if err != nil {
		return false, nil, err
	}
	if mark, ok := wanted["description"]; ok && had["description"] != mark {
		return true, nil, nil
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if !same(wanted[name], had[name]) {
			differs = append(differs, fmt.Sprintf("%s: %s, want %s", name, asText(had[name]), asText(wanted[name])))
		}
	}
	return false, differs, nil
}

func members(v any) (map[string]any, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	all := map[string]any{}
	return all, json.Unmarshal(b, &all)
}

// same reports whether a value is as wanted. The API returns full URLs for partial ones,
// lists in another order, and more members than were set.
func same(want, have any) bool {
	switch want := want.(type) {
	case string:
		got, _ := have.(string)
		return want == got || strings.Contains(want, "/") && strings.HasSuffix(got, "/"+want)
	case map[string]any:
		got, _ := have.(map[string]any)
		for name, value := range want {
			if !same(value, got[name]) {
				return false
			}
		}
		return true
	case []any:
		got, _ := have.([]any)
		return len(want) == len(got) && !slices.ContainsFunc(want, func(w any) bool {
			return !slices.ContainsFunc(got, func(g any) bool { return same(w, g) })
		})
	case bool:
		got, _ := have.(bool) // false may be left out
		return want == got
	}
	return want == have
}

func asText(v any) string {
	if v == nil {
		return "nothing"
	}
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}
