package lifecycle

import (
	"cmp"
	"crypto/rand"
	"errors"
	"log/slog"
	"net/http"
	"strings"

	"ecs/control/api/e2b"
	"ecs/control/api/e2b/templates"
	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/task"
)

// snapshot describes a stored image that has the files of a sandbox. Clients use and delete it as a template.
type snapshot struct {
	ID    string   `json:"snapshotID"`
	Names []string `json:"names"`
}

func snapshotOf(image string) snapshot {
	id := templates.ID(image)
	return snapshot{ID: id, Names: []string{id}}
}

func (h *Resource) createSnapshot(w http.ResponseWriter, r *route.Request) error {
	var given string
	if err := e2b.ParseMembers(r.Body, map[string]any{"name": &given}); err != nil {
		return err
	}
	name, err := templates.StoredName(cmp.Or(given, "snapshot-"+rand.Text()))
	if err != nil {
		return err
	}
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("image", name)}
	if _, err := h.Sandboxes.Lifecycle.Commit(r.Context(), t, name, r.Caller.Key); err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusCreated, snapshotOf(name))
}

// snapshotListing is the query of a list of snapshots.
type snapshotListing struct {
	sandbox task.ID
	name    string // of a stored image
	anyTag  bool
	limit   int
	from    string // the name of the first image on the page
}

func parseSnapshotListing(rawQuery string) (snapshotListing, error) {
	l := snapshotListing{limit: e2b.MaxPage}
	err := e2b.ParseQuery(rawQuery, l.set)
	return l, err
}

func (l *snapshotListing) set(name, text string) (err error) {
	switch name {
	case "sandboxID":
		l.sandbox = task.ID(text)
	case "name":
		if l.name, err = templates.StoredName(text); err != nil {
			return errors.New("must be the name of a snapshot, with an optional tag")
		}
		l.anyTag = !strings.Contains(text, ":")
	case "limit":
		l.limit, err = e2b.ParseLimit(text)
	case "nextToken":
		l.from = text
	default:
		return errors.New("is not supported")
	}
	return err
}

func (l *snapshotListing) includes(n *state.ImageName) bool {
	named := l.name == "" || l.name == n.Name || l.anyTag && strings.HasPrefix(n.Name, strings.TrimSuffix(l.name, templates.LatestTag))
	return named && n.Task != "" && (l.sandbox == "" || l.sandbox == n.Task)
}

// listSnapshots lists the caller's images that were made from sandboxes, by name.
func (h *Resource) listSnapshots(w http.ResponseWriter, r *route.Request) error {
	q, err := parseSnapshotListing(r.URL.RawQuery)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	page := []snapshot{}
	for n := range h.State.Snapshot().Images().NamesFrom(r.Caller.Owner, q.from) {
		if n.Owner != r.Caller.Owner {
			break
		}
		if !q.includes(n) {
			continue
		}
		if len(page) == q.limit {
			w.Header().Set("X-Next-Token", n.Name)
			break
		}
		page = append(page, snapshotOf(n.Name))
	}
	return route.WriteJSON(w, http.StatusOK, page)
}
