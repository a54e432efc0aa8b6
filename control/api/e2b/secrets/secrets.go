// Package secrets serves E2B's calls for stored secrets. They are the same secrets as those of /v2/secrets. No call returns a value.
package secrets

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/task"
)

// idPrefix begins the ID of a secret.
const idPrefix = "sec_"

// Resource serves the calls.
type Resource struct{ *e2b.Env }

// Protocol returns the routes of the service.
func (h *Resource) Protocol() route.Protocol {
	owns := func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path+"/", "/secrets/") && !e2b.Enters(r) }
	return h.NewProtocol(owns, []route.Route{
		{Method: "GET", Path: "/secrets", Handle: h.list},
		{Method: "POST", Path: "/secrets", Handle: h.create},
		{Method: "GET", Path: "/secrets/:id", Handle: h.get},
		{Method: "POST", Path: "/secrets/:id", Handle: h.update},
		{Method: "DELETE", Path: "/secrets/:id", Handle: h.remove},
	})
}

// secret describes a stored secret. Its members are those of E2B's API.
type secret struct {
	ID        string            `json:"secretID"`
	Name      string            `json:"name"`
	Version   uint64            `json:"currentVersion"`
	Metadata  map[string]string `json:"metadata"`
	CreatedAt time.Time         `json:"createdAt"`
	UpdatedAt time.Time         `json:"updatedAt"`
}

func describe(s *state.Secret) secret {
	shown := secret{ID: idOf(s), Name: strings.ToLower(s.Name), Version: s.Version, Metadata: s.Metadata, CreatedAt: s.CreatedAt, UpdatedAt: s.UpdatedAt}
	if shown.Metadata == nil {
		shown.Metadata = map[string]string{} // clients require an object
	}
	return shown
}

// idOf returns an ID that stays when the value changes, and that a later secret of the same name does not get.
func idOf(s *state.Secret) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %d", s.Owner, strings.ToLower(s.Name), s.CreatedAt.UnixNano()))
	return fmt.Sprintf("%s%x", idPrefix, sum[:16])
}

// find returns the caller's secret whose ID or name is in the path.
func (h *Resource) find(r *route.Request) (*state.Secret, error) {
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	stored, wanted := h.State.Snapshot().Secrets(), strings.TrimSpace(r.PathValue("id"))
	if strings.HasPrefix(wanted, idPrefix) {
		for s := range stored.Of(r.Caller.Owner) {
			if idOf(s) == wanted {
				return s, nil
			}
		}
	}
	// The prefix does not rule out a name, because /v2/secrets does not reserve it.
	if s := stored.Find(r.Caller.Owner, wanted); s != nil {
		return s, nil
	}
	return nil, &e2b.Error{Status: http.StatusNotFound, Message: "your key has no secret with this ID or name"}
}

func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	s, err := h.find(r)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, describe(s))
}

// list lists the caller's secrets by name.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	limit, from, err := parseListing(r.URL.RawQuery)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	page := []secret{}
	for s := range h.State.Snapshot().Secrets().Of(r.Caller.Owner) {
		name := strings.ToLower(s.Name)
		if len(page) == limit {
			w.Header().Set("X-Next-Token", name)
			break
		}
		if name >= from {
			page = append(page, describe(s))
		}
	}
	return route.WriteJSON(w, http.StatusOK, page)
}

func (h *Resource) create(w http.ResponseWriter, r *route.Request) error {
	given, err := parseNew(r.Body)
	if err != nil {
		return err
	}
	return h.store(w, r, http.StatusCreated, given, state.SetSecret{OnlyNew: true})
}

// update replaces the value of a secret, and its metadata if the request has any. The secret keeps its hosts.
func (h *Resource) update(w http.ResponseWriter, r *route.Request) error {
	given, err := parseChange(r.Body, false)
	if err != nil {
		return err
	}
	s, err := h.find(r)
	if err != nil {
		return err
	}
	given.name = s.Name
	return h.store(w, r, http.StatusOK, given, state.SetSecret{OnlyExisting: true, ReplaceMetadata: given.metadata != nil})
}

// store completes and commits a command, and answers with the secret.
func (h *Resource) store(w http.ResponseWriter, r *route.Request, status int, given change, set state.SetSecret) error {
	set.Name, set.Metadata = given.name, given.metadata
	s, err := h.Secrets.Set(r, set, given.value)
	switch refused, _ := errors.AsType[*task.Error](err); {
	case err == nil:
		return route.WriteJSON(w, status, describe(s))
	case refused != nil && refused.Code == task.CodeStale:
		return &e2b.Error{Status: http.StatusConflict, Message: refused.Message + "; Secret.update replaces its value"}
	case refused != nil && refused.Code == task.CodeTooMany:
		return &e2b.Error{Status: http.StatusConflict, Kind: "secret_limit_reached", Message: refused.Message}
	}
	return err
}

func (h *Resource) remove(w http.ResponseWriter, r *route.Request) error {
	s, err := h.find(r)
	if err == nil {
		_, err = h.Secrets.Remove(r, s.Owner, s.Name)
	}
	return route.NoContent(w, err)
}
