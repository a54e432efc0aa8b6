package devcluster

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"ecs/internal/objectstore/location"
	"ecs/proto/api"
)

// storeKeysFile keeps the keys for S3 that were in the environment of `dev up`.
const storeKeysFile = "object-store-credentials"

// storeSettings are the settings for the object store. They are in the record, so that nodes which
// start later do not depend on the environment and the working directory of whoever starts them.
type storeSettings struct {
	URL         string   `json:"url"`
	Credentials string   `json:"credentials,omitempty"` // an absolute path
	MaxResult   api.Size `json:"max_result,omitempty"`
}

// OwnStore returns the URL of a store in the directory of a cluster, which Down removes with the cluster.
func OwnStore(dir string) (string, error) {
	dir, err := realDir(cmp.Or(dir, DefaultDir))
	return location.Location{Scheme: location.File, Path: filepath.Join(dir, "objects")}.String(), err
}

// ParseStore reads Options.ObjectStore, which may also be the path of a directory.
func ParseStore(text string) (location.Location, error) {
	if !strings.Contains(text, ":") {
		dir, err := filepath.Abs(text)
		if err != nil {
			return location.Location{}, err
		}
		text = location.Location{Scheme: location.File, Path: dir}.String()
	}
	return location.Resolve(text, os.Getenv)
}

// prepareStore fills in the store's settings, and creates the directory or the file that they name.
func (c *cluster) prepareStore(o Options) error {
	if o.ObjectStore == "" {
		return nil
	}
	at, err := ParseStore(o.ObjectStore)
	if err != nil {
		return fmt.Errorf("the object store: %w", err)
	}
	file := o.ObjectStoreCredentials
	switch id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"); {
	case at.Scheme == location.File:
		err = os.MkdirAll(at.Path, 0o700)
	case at.Scheme == location.S3 && file == "" && id != "" && secret != "":
		file = c.path(storeKeysFile)
		err = os.WriteFile(file, fmt.Appendf(nil, "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\naws_session_token = %s\n",
			id, secret, os.Getenv("AWS_SESSION_TOKEN")), 0o600)
	case at.Scheme == location.S3:
		file = cmp.Or(file, os.Getenv("AWS_SHARED_CREDENTIALS_FILE"))
	case !strings.HasPrefix(at.Endpoint, "http:"): // an emulator gets no real credentials
		file = cmp.Or(file, os.Getenv("GOOGLE_APPLICATION_CREDENTIALS"))
	}
	if err == nil && file != "" {
		file, err = filepath.Abs(file)
	}
	if err != nil {
		return fmt.Errorf("prepare the object store: %w", err)
	}
	c.Store = storeSettings{URL: at.String(), Credentials: file, MaxResult: o.MaxResult}
	return c.save()
}

// addTo adds only what is set to the settings of a node, because earlier versions refuse these.
func (s storeSettings) addTo(settings map[string]any, role string) {
	if s.Credentials != "" {
		settings["object_store_credentials"] = s.Credentials
	}
	if role == roleControl && s.URL != "" {
		settings["object_store"] = s.URL
	}
	if role == roleControl && s.MaxResult != 0 {
		settings["max_result"] = s.MaxResult.String()
	}
}
