package gce

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ecs/internal/wait"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"
)

// resource is one thing in the project that a cluster needs. Its functions may be called
// in any state of it.
type resource struct {
	kind, name string
	contents   string // what a person loses with it; may be empty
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
func computeResource[T any](p *project, kind, name string, want *T, c calls[T]) *resource {
	r := &resource{kind: kind, name: name}
	var have *T
	r.look = func(ctx context.Context) (*found, error) {
		err := p.request(ctx, "look for "+r.String(), func() (err error) { have, err = c.get.Do(); return err })
		if missing(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		f := &found{}
		if f.foreign, f.differs, err = compare(want, have); err != nil {
			return nil, fmt.Errorf("compare %s: %w", r, err)
		}
		if c.state != nil {
			f.state = c.state(have)
		}
		return f, nil
	}
	do := func(verb string, send func(id string) changer) func(context.Context) error {
		return func(ctx context.Context) error {
			return p.change(ctx, verb+" "+r.String(), func(id string) (*compute.Operation, error) { return send(id).Do() })
		}
	}
	r.create, r.remove = do("create", c.insert), do("remove", c.delete)
	if c.patch != nil {
		r.update = func(ctx context.Context) error {
			return p.change(ctx, "change "+r.String(), func(id string) (op *compute.Operation, err error) {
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
func compare(want, have any) (foreign bool, differs []string, err error) {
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

// ensure makes a resource as it is wanted. With dryRun it only says what it would do.
func (p *project) ensure(ctx context.Context, r *resource, dryRun bool) error {
	end, created, updated := time.Now().Add(timeout), false, false
	pauses := wait.Backoff{First: firstPause, Longest: lastPause}
	for {
		f, err := r.look(ctx)
		switch {
		case err != nil:
			return err
		case f == nil && dryRun:
			p.say("would create %s", r)
			return nil
		case f == nil:
			if err = r.create(ctx); err == nil {
				p.say("created %s", r)
				created = true
				continue
			} else if !taken(err) || time.Now().After(end) {
				return p.nameTaken(r, err)
			}
			// An earlier command may have begun to make it.
		case f.foreign, len(f.differs) == 0, r.update == nil:
			return p.conflict(r, f)
		case updated && time.Now().After(end):
			return unchangeable(r, f)
		case dryRun:
			p.say("would change %s: %s", r, strings.Join(f.differs, "; "))
			return nil
		default:
			if err := r.update(ctx); err != nil {
				return err
			}
			updated = true
			if !created { // else what can be set only afterwards
				p.say("changed %s: %s", r, strings.Join(f.differs, "; "))
			}
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

// conflict returns why an existing resource can't be made as it is wanted, or nil.
func (p *project) conflict(r *resource, f *found) error {
	switch {
	case f.foreign:
		return p.nameTaken(r, &Fault{What: "create " + r.String(), Reason: "a resource with this name exists, and ecsctl has not made it", status: 409})
	case len(f.differs) > 0 && r.update == nil:
		return unchangeable(r, f)
	}
	return nil
}

func unchangeable(r *resource, f *found) error {
	return fmt.Errorf("%s is not as it should be (%s), and it can't be changed: remove the cluster and create it again", r, strings.Join(f.differs, "; "))
}

// nameTaken adds what to do when somebody else has the name.
func (p *project) nameTaken(r *resource, err error) error {
	if fault, ok := errors.AsType[*Fault](err); ok && taken(err) {
		fault.Remedy = fmt.Sprintf("Set another name in %s (now %q), or remove the %s", p.d.Path, p.d.Name, r)
	}
	return err
}

func (p *project) discard(ctx context.Context, r *resource, dryRun bool) error {
	if r.remove == nil {
		return nil
	}
	f, err := r.look(ctx)
	if err != nil || f == nil {
		return err
	}
	what := r.String()
	if r.contents != "" {
		what += " with " + r.contents
	}
	switch {
	case f.foreign:
		p.say("left %s alone, because ecsctl has not made it", r)
		return nil
	case dryRun:
		p.say("would remove %s", what)
		return nil
	}
	if err := r.remove(ctx); err != nil && !missing(err) {
		return err
	}
	p.say("removed %s", what)
	return nil
}
