package gce

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"ecs/control/auth"
	"ecs/internal/atomicfile"
	"ecs/internal/pki/clusterfiles"
)

// LocalFiles are the files beside deployment.json with which an operator reaches the cluster.
type LocalFiles struct {
	KeyFile       string // path of the first admin key, as KEY:SECRET
	AuthorityFile string // path of the certificate of the cluster's authority
	BackupKeyFile string // path of the private key for backups
}

// Local returns the cluster's files on the operator's machine.
func (d *Deployment) Local() LocalFiles {
	dir := filepath.Dir(d.Path)
	return LocalFiles{KeyFile: filepath.Join(dir, d.named("admin-key")), AuthorityFile: filepath.Join(dir, d.named("ca.crt")),
		BackupKeyFile: filepath.Join(dir, d.named("backup.key"))}
}

// FirstKey reads the first admin key. Key is "" if there is no file.
func (l LocalFiles) FirstKey() (c clusterfiles.Credentials, err error) {
	c, err = clusterfiles.ReadCredentials(l.KeyFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, fmt.Errorf("read the first admin key: %w: restore it, or use the key of another admin in ECS_KEY and ECS_SECRET", err)
	}
	return c, nil
}

// drawFirstKey returns the first admin key, and creates it if there is none.
func (l LocalFiles) drawFirstKey() (clusterfiles.Credentials, error) {
	c, err := l.FirstKey()
	if err != nil || c.Key != "" {
		return c, err
	}
	c = clusterfiles.NewCredentials()
	if err := atomicfile.WriteSync(l.KeyFile, []byte(c.String()+"\n"), 0o600); err != nil {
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

// Forget deletes the files beside deployment.json that are of no use without the cluster. The key for
// backups stays, because the operator may have copies of backups, or use it for other clusters.
func (l LocalFiles) Forget() error {
	for _, path := range []string{l.KeyFile, l.AuthorityFile} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("delete what belonged to the cluster: %w", err)
		}
	}
	return nil
}
