package cache

import (
	"os"
	"path/filepath"
	"time"

	"ecs/agent/images/listfile"
)

// listName is the name of the file that lists the images in the engine. Releases up to 1.4 kept two lists instead, in
// the files oldStoredName and oldPulledName.
const listName, oldStoredName, oldPulledName = "engine-images.json", "stored-images.json", "pulled-images.json"

// oldPulled is an entry of the file oldPulledName.
type oldPulled struct {
	// Bytes is 0 until the pull has succeeded.
	Bytes int64     `json:"bytes"`
	Used  time.Time `json:"used"`
	Owner string    `json:"owner"`
}

func openEngineImages(cfg Config) *engineImages {
	e := &engineImages{repository: cfg.Repository, entries: make(map[string]*entry)}
	if cfg.Dir == "" {
		e.file = listfile.New("", cfg.Log)
		return e
	}
	e.file = listfile.New(filepath.Join(cfg.Dir, listName), cfg.Log)
	for handle, image := range listfile.Read[string, entry](e.file, "images will be fetched again") {
		repository, _, _ := splitName(image.Name)
		if image.onlyOperators() && !cfg.Offered(repository) {
			continue // An earlier process of the agent had other settings.
		}
		e.entries[handle] = &image
	}
	e.migrate(cfg)
	return e
}

// migrate moves the entries of an earlier release's lists into e, and deletes those lists.
func (e *engineImages) migrate(cfg Config) {
	storedPath := filepath.Join(cfg.Dir, oldStoredName)
	pulledPath := filepath.Join(cfg.Dir, oldPulledName)
	stored := listfile.Read[string, entry](listfile.New(storedPath, cfg.Log), "stored images will be fetched again")
	pulled := listfile.Read[string, oldPulled](listfile.New(pulledPath, cfg.Log), "pulled images will not be removed")
	for key, image := range stored {
		image.Name = key
		e.entries[e.tag(key)] = &image
	}
	for name, old := range pulled {
		e.entries[name] = &entry{Name: name, Owner: old.Owner, Used: old.Used, Complete: old.Bytes > 0,
			Layers: []Layer{{ID: name, Bytes: old.Bytes}}}
	}
	if len(stored)+len(pulled) > 0 && !e.file.Write(&e.mu, e.entries) {
		return
	}
	// The errors are ignored, because a list that can't be deleted is just migrated again at the next start.
	_ = os.Remove(storedPath)
	_ = os.Remove(pulledPath)
}
