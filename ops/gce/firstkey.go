package gce

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"ecs/control/auth"
	"ecs/internal/atomicfile"
	"ecs/internal/pki/clusterfiles"
)

// KeyFile returns the path of the file with the first admin key, as KEY:SECRET, beside
// deployment.json.
func (d *Deployment) KeyFile() string { return d.beside("admin-key") }

// AuthorityFile returns the path of the certificate of the cluster's authority, beside
// deployment.json.
func (d *Deployment) AuthorityFile() string { return d.beside("ca.crt") }

func (d *Deployment) beside(name string) string {
	return filepath.Join(filepath.Dir(d.Path), d.named(name))
}

// FirstKey reads the first admin key. Key is "" if there is no file.
func (d *Deployment) FirstKey() (c clusterfiles.Credentials, err error) {
	text, err := os.ReadFile(d.KeyFile())
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return c, fmt.Errorf("read the first admin key: %w", err)
	}
	key, secret, ok := strings.Cut(strings.TrimSpace(string(text)), ":")
	if !ok || key == "" || secret == "" {
		return c, fmt.Errorf("%s does not contain KEY:SECRET: restore it, or use the key of another admin in ECS_KEY and ECS_SECRET", d.KeyFile())
	}
	return clusterfiles.Credentials{Key: key, Secret: secret}, nil
}

// drawFirstKey returns the first admin key, and creates it if there is none.
func (d *Deployment) drawFirstKey() (clusterfiles.Credentials, error) {
	c, err := d.FirstKey()
	if err != nil || c.Key != "" {
		return c, err
	}
	c = clusterfiles.NewCredentials()
	if err := atomicfile.WriteSync(d.KeyFile(), []byte(c.String()+"\n"), 0o600); err != nil {
		return c, fmt.Errorf("keep the first admin key: %w", err)
	}
	return c, nil
}

// firstKeyAttribute returns what instances learn of the key.
func firstKeyAttribute(c clusterfiles.Credentials) string {
	if c.Key == "" {
		return ""
	}
	return c.Key + ":" + auth.HashSecret(c.Secret)
}

// Forget deletes the files beside deployment.json, which are of no use without the cluster.
func (d *Deployment) Forget() error {
	for _, path := range []string{d.KeyFile(), d.AuthorityFile()} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("delete what belonged to the cluster: %w", err)
		}
	}
	return nil
}
