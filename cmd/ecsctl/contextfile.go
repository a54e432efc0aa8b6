package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"ecs/internal/text"
)

// savedContext is a cluster that ecsctl uses without flags and variables.
type savedContext struct {
	Endpoints []string `yaml:"endpoints,flow"`
	Key       string   `yaml:"key,omitempty"`
	Secret    string   `yaml:"secret,omitempty"`
	// Credentials is a file with KEY:SECRET, in the place of the two.
	Credentials string `yaml:"credentials,omitempty"`
	CACert      string `yaml:"ca_cert,omitempty"`
	Dir         string `yaml:"dir,omitempty"` // of a cluster that dev up started
	// Before is the context that was current when dev up chose this one.
	Before string `yaml:"before,omitempty"`
}

// contextFile is the content of the file with all contexts.
type contextFile struct {
	Current  string                  `yaml:"current,omitempty"`
	Contexts map[string]savedContext `yaml:"contexts"`
}

// contextPath returns the path of that file, or "" if the user has no directory for settings.
func (a *app) contextPath() string {
	if dir := a.env("XDG_CONFIG_HOME"); filepath.IsAbs(dir) { // a relative one is to be ignored
		return filepath.Join(dir, "ecs", "contexts.yaml")
	}
	if home := a.env("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".config", "ecs", "contexts.yaml")
	}
	return ""
}

func (a *app) readContexts() (*contextFile, error) {
	f := &contextFile{Contexts: map[string]savedContext{}}
	path := a.contextPath()
	if path == "" {
		return f, nil
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err == nil {
		err = text.WithoutValues(yaml.Unmarshal(data, f))
	}
	if err != nil {
		return nil, fmt.Errorf("read the contexts in %s: %w", path, err)
	}
	if f.Contexts == nil {
		f.Contexts = map[string]savedContext{}
	}
	return f, nil
}

// changeContexts changes the file, which only its owner can read.
func (a *app) changeContexts(change func(*contextFile) error) error {
	path := a.contextPath()
	if path == "" {
		return errors.New("contexts need a directory for settings: set HOME or XDG_CONFIG_HOME")
	}
	f, err := a.readContexts()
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
		_ = os.Remove(filepath.Dir(path)) // fails if there is something else in it
		return nil
	}
	text, err := yaml.Marshal(f)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err != nil {
		return err
	}
	next, err := os.CreateTemp(filepath.Dir(path), ".contexts-") // with mode 0600
	if err != nil {
		return fmt.Errorf("save the contexts: %w", err)
	}
	_, err = next.Write(text)
	if err = errors.Join(err, next.Close()); err == nil {
		err = os.Rename(next.Name(), path)
	}
	if err != nil {
		return fmt.Errorf("save the contexts: %w", errors.Join(err, os.Remove(next.Name())))
	}
	return nil
}

// useContext sets what neither flags nor variables set from the chosen context. With another
// cluster's endpoint it does nothing, so that a secret never goes to another cluster.
func (a *app) useContext() error {
	if a.context != nil {
		return nil
	}
	a.context = new(savedContext)
	f, err := a.readContexts()
	if err != nil {
		return err
	}
	name := a.pick(a.contextName, "ECS_CONTEXT", "")
	if name == "" && a.pick(a.endpoint, "ECS_ENDPOINT", "") == "" && a.pick(a.key, "ECS_KEY", "") != "" && a.pick(a.secret, "ECS_SECRET", "") != "" {
		return nil // a key without an address has always been for the control node on this machine
	}
	name = cmp.Or(name, f.Current)
	if name == "" {
		return nil
	}
	c, known := f.Contexts[name]
	if !known {
		return usage("there is no context %s: `ecsctl context ls` lists them, and `ecsctl context use NAME` chooses one", name)
	}
	if given := a.pick(a.endpoint, "ECS_ENDPOINT", ""); given != "" && a.contextName == "" && !slices.Equal(endpoints(given), endpoints(strings.Join(c.Endpoints, ","))) {
		return nil
	}
	if c.Credentials != "" {
		text, err := os.ReadFile(c.Credentials)
		if err != nil {
			return fmt.Errorf("read the key of context %s: %w", name, err)
		}
		c.Key, c.Secret, _ = strings.Cut(strings.TrimSpace(string(text)), ":")
	}
	a.chosen = a.contextName != ""
	*a.context, a.contextName = c, name
	return nil
}
