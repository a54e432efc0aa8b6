package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"ecs/internal/pki/clusterfiles"
	"ecs/internal/text"
	"ecs/internal/text/textfile"
)

// Context is a saved cluster, which ecsctl can use without flags and variables.
type Context struct {
	Endpoints []string `yaml:"endpoints,flow"`
	Key       string   `yaml:"key,omitempty"`
	Secret    string   `yaml:"secret,omitempty"`
	// Credentials is a file with KEY:SECRET, which is used instead of Key and Secret.
	Credentials string `yaml:"credentials,omitempty"`
	CACert      string `yaml:"ca_cert,omitempty"`
	// Dir is the directory of a cluster that `ecsctl dev up` has started.
	Dir string `yaml:"dir,omitempty"`
	// Before is the context that was current when `ecsctl dev up` chose this one.
	Before string `yaml:"before,omitempty"`
	// Login is set if Key and Secret come from `ecsctl login`.
	Login *Login `yaml:"login,omitempty"`
	// Unknown has the other settings, which are mistakes or come from a later release.
	Unknown map[string]any `yaml:",inline"`
}

// checkSpelling returns an error if an unknown setting looks like a misspelling of a setting that the context lacks. With "endpoints"
// misspelt, the context's key would be sent to the default address.
func (c Context) checkSpelling() error {
	for _, typed := range slices.Sorted(maps.Keys(c.Unknown)) {
		lacks := map[string]bool{"endpoints": len(c.Endpoints) == 0, "key": c.Key == "", "secret": c.Secret == "", "credentials": c.Credentials == "", "ca_cert": c.CACert == ""}
		if meant := text.Similar(strings.ToLower(typed), slices.Sorted(maps.Keys(lacks))); lacks[meant] {
			return fmt.Errorf("it has the unknown setting %q; did you mean %q?", typed, meant)
		}
	}
	if len(c.Unknown) > 0 && len(c.Endpoints) == 0 { // the name is left out, because it may be a misplaced secret
		return errors.New("it has an unknown setting, but no address: write that as endpoints: [URL]")
	}
	return nil
}

// credentials returns the context's key and its secret, which may be empty.
func (c Context) credentials() (key, secret string, err error) {
	if c.Credentials == "" {
		return c.Key, c.Secret, nil
	}
	read, err := clusterfiles.ReadCredentials(c.Credentials)
	return read.Key, read.Secret, err
}

// Contexts is the content of the user's file contexts.yaml.
type Contexts struct {
	Current  string             `yaml:"current,omitempty"`
	Contexts map[string]Context `yaml:"contexts"`
}

// contextsPath returns the path of contexts.yaml, or "" if the user has no configuration directory. Relative paths in the environment
// variables are ignored, as the XDG specification demands.
func contextsPath(vars Vars) string {
	dir := vars.Get("XDG_CONFIG_HOME")
	switch {
	case filepath.IsAbs(dir):
	case runtime.GOOS == "windows":
		dir = vars.Get("APPDATA")
	default:
		dir = filepath.Join(vars.Get("HOME"), ".config")
	}
	if !filepath.IsAbs(dir) {
		return ""
	}
	return filepath.Join(dir, "ecs", "contexts.yaml")
}

// ReadContexts reads the user's contexts. Without a file there are none.
func ReadContexts(vars Vars) (*Contexts, error) {
	f, path := new(Contexts), contextsPath(vars)
	data, err := os.ReadFile(path) // an empty path gives fs.ErrNotExist
	if err == nil {
		err = textfile.WithoutValues(yaml.Unmarshal(data, f))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, unreadableContexts(path, err)
	}
	if f.Contexts == nil {
		f.Contexts = map[string]Context{}
	}
	return f, nil
}

// unreadableContexts has the remedy for a file that root has written with the user's HOME, as release 1.5.0 did.
func unreadableContexts(path string, err error) error {
	err = fmt.Errorf("read the contexts in %s: %w", path, err)
	if errors.Is(err, fs.ErrPermission) && runtime.GOOS != "windows" {
		return fmt.Errorf("%w: if a command with sudo has given the file to root, run `sudo chown -R $USER %q`", err, filepath.Dir(path))
	}
	return err
}

// ChangeContexts reads the contexts, passes them to the callback, and saves them if it succeeds. Only the user can read the file.
func ChangeContexts(vars Vars, change func(*Contexts) error) error {
	path := contextsPath(vars)
	if path == "" {
		return errors.New("contexts need a directory for settings: set HOME or XDG_CONFIG_HOME, or APPDATA on Windows")
	}
	unlock, err := lockFile(path) // Any command may renew its credential at any time.
	if err != nil {
		return fmt.Errorf("change the contexts: %w", err)
	}
	defer unlock()
	f, err := ReadContexts(vars)
	if err == nil {
		err = change(f)
	}
	if err != nil {
		return err
	}
	if len(f.Contexts) == 0 { // leave nothing behind
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the last context: %w", err)
		}
		return nil
	}
	data, err := yaml.Marshal(f)
	if err == nil {
		err = WriteSettings(path, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the contexts: %w", err)
	}
	return nil
}

// Remove removes a context. If that context was current, the context named in its field Before becomes current again.
func (f *Contexts) Remove(name string) {
	before := f.Contexts[name].Before
	delete(f.Contexts, name)
	if f.Current != name {
		return
	}
	f.Current = ""
	if _, known := f.Contexts[before]; known {
		f.Current = before
	}
}
