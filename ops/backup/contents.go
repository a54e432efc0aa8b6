package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/backupfile"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/pki/seal"
)

// The settings of a control node about its object store.
const (
	storeSetting       = "object_store"
	credentialsSetting = "object_store_credentials"
)

// Contents is a backup whose files were parsed and checked. It can be restored once. That of a snapshot, or of the disk
// of a control node, has only the state.
type Contents struct {
	State   *state.Snapshot // as it was saved
	Time    time.Time       // zero if it is unknown
	Changes Changes         // see KeepRevocations
	// IsForCopy makes DescribeChanges leave out what does not concern a copy for a drill.
	IsForCopy bool

	store        *state.Store
	term         uint64
	uncommitted  bool   // the state may have log entries that the cluster has replaced
	sum          string // identifies the saved state
	ca           *pki.CA
	gossip, seal []byte
	settings     map[string]yaml.Node // A Node keeps the spelling of a value.

	laterMakesBackups bool // a later backup says that the cluster was still making backups
}

// Parse returns an error unless the files of a backup have everything that a restore needs.
func Parse(files []backupfile.File) (_ *Contents, err error) {
	snapshot := backupfile.Get(files, backupfile.State)
	c := &Contents{sum: fmt.Sprintf("%x", sha256.Sum256(snapshot))}
	if c.store, c.term, err = load(bytes.NewReader(snapshot)); err != nil {
		return nil, fmt.Errorf("read the state in the backup: %w", err)
	}
	c.State, c.Time = c.store.Snapshot(), files[0].Time
	if c.ca, err = pki.LoadCA(keyFile(files, clusterfiles.CACert), keyFile(files, clusterfiles.CAKey)); err != nil {
		return nil, fmt.Errorf("read the cluster's CA in the backup: %w", err)
	}
	for name, key := range map[string]*[]byte{clusterfiles.GossipKey: &c.gossip, clusterfiles.SealKey: &c.seal} {
		if *key, err = decodeKey(keyFile(files, name)); err != nil {
			return nil, fmt.Errorf("the backup has no valid %s", name)
		}
	}
	for _, f := range files {
		if strings.HasSuffix(f.Name, ".cluster.yaml") {
			if err := yaml.Unmarshal(f.Data, &c.settings); err != nil {
				return nil, fmt.Errorf("read the settings in the backup: %w", err)
			}
		}
	}
	return c, nil
}

// ReadSnapshot reads and checks a file of `ecsctl cluster snapshot`.
func ReadSnapshot(snapshot io.Reader) (*Contents, error) {
	store, term, err := load(snapshot)
	if err != nil {
		return nil, err
	}
	c := &Contents{State: store.Snapshot(), store: store, term: term}
	if all := c.State.Backups().All; len(all) > 0 && all[len(all)-1].Open() { // the snapshot's own record
		c.Time = all[len(all)-1].At
	}
	return c, nil
}

// UseSealKey gives a state that is not from a backup the content of its cluster's seal.key, for KeepRevocations.
func (c *Contents) UseSealKey(file []byte) (err error) {
	c.seal, err = decodeKey(file)
	return err
}

func decodeKey(file []byte) ([]byte, error) {
	key, err := base64.StdEncoding.AppendDecode(nil, bytes.TrimSpace(file))
	if err != nil || len(key) != seal.KeySize {
		return nil, fmt.Errorf("it is not a key of %d bytes in base64", seal.KeySize)
	}
	return key, nil
}

// Restored returns the state with the changes that a restore makes to it.
func (c *Contents) Restored() *state.Snapshot { return c.store.Snapshot() }

// AddKey adds an API key to the restored state, as of the time of the backup.
func (c *Contents) AddKey(key access.Key) error { return c.store.AddKey(key, c.Time) }

// Archive writes the restored state in the format of backupfile.State.
func (c *Contents) Archive(w io.Writer) error { return c.Restored().Archive(w, c.term) }

// LacksAdminKey reports whether the restored cluster needs a new admin key. One whose admins are in an htpasswd file
// does not, and one without any key creates its first key itself.
func (c *Contents) LacksAdminKey(now time.Time) bool {
	hadAdmin, anyValid := false, false
	for k := range c.Restored().Keys() {
		if k.IsAdminAt(now) {
			return false
		}
		hadAdmin = hadAdmin || k.Role == access.Admin && k.Rule == nil
		anyValid = anyValid || k.ValidAt(now)
	}
	return hadAdmin || !anyValid && c.Restored().KeyCount() > 0
}

// keyOrder is the order in which the keys follow the state in the backups of all releases.
var keyOrder = []string{clusterfiles.CACert, clusterfiles.CAKey, clusterfiles.GossipKey, clusterfiles.SealKey}

// keyFile returns the key that usually has this name, or nil. A backup to a file keeps the names
// from the node's settings, so a key with another name is found by its position.
func keyFile(files []backupfile.File, name string) []byte {
	key := backupfile.Get(files, backupfile.Config+"/"+name)
	if key == nil && len(files) > len(keyOrder) {
		return files[1+slices.Index(keyOrder, name)].Data
	}
	return key
}

// Name returns the name of the saved cluster.
func (c *Contents) Name() string { return c.ca.Cluster() }

// Store returns the URL of the object store that the saved cluster used, or nothing if it had none.
func (c *Contents) Store() string {
	if set, ok := c.State.Settings().Set[storeSetting]; ok {
		return set.Value
	}
	return c.settings[storeSetting].Value
}
