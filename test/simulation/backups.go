package simulation

import (
	"bytes"
	"testing"
	"time"

	"ecs/control/cluster/ca"
	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/pki"
)

// signer returns the keys that a control node needs for backups, or nil; see Options.HasAuthority.
func (c *Cluster) signer(node string) *ca.Signer {
	if c.opts.HasAuthority == nil || !c.opts.HasAuthority(node) {
		return nil
	}
	return &ca.Signer{CA: c.ca, SealKey: c.sealKey}
}

func newAuthority(t *testing.T) *pki.CA {
	authority, err := pki.NewCA("bubble", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return authority
}

// ReadBackup decrypts a backup in the cluster's object store.
func (c *Cluster) ReadBackup(e backupfile.Entry, private string) (Backup, error) {
	content := e.Open(c.T.Context(), c.opts.Store)
	defer content.Close()
	files, err := backupfile.Read(content, private)
	if err != nil {
		return Backup{}, err
	}
	return ReadSnapshot(backupfile.Get(files, backupfile.State))
}

// ReadSnapshot reads what api.Client.Save has written.
func ReadSnapshot(archive []byte) (Backup, error) {
	record, term, err := state.OpenArchive(bytes.NewReader(archive))
	if err != nil {
		return Backup{}, err
	}
	store := state.NewStore(state.Limits{})
	err = store.Restore(record)
	return Backup{store.Snapshot(), term}, err
}

// State returns the state in a backup.
func (b Backup) State() *state.Snapshot { return b.state }
