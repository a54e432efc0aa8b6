package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"ecs/control/state"
	"ecs/internal/daemon/admin"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/usage"
)

// Copy is like Restore, but makes a separate cluster for drills. That has its own identity,
// authority and gossip key, so its nodes and those of the original refuse each other. Copy writes
// only to the data directory, which must be unused.
func Copy(dataDir, raftAddr string, saved *Contents, log *slog.Logger) ([]string, error) {
	if err := checkUnused(dataDir); err != nil {
		return nil, err
	}
	if err := becomeOwner(dataDir); err != nil {
		return nil, err
	}
	return writeCopy(dataDir, raftAddr, saved.store, saved.term, log)
}

// checkUnused accepts only what a daemon leaves behind that has never had a certificate.
func checkUnused(dataDir string) error {
	entries, err := os.ReadDir(dataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if name := e.Name(); name != "lock" && name != admin.Socket && name != "lost+found" {
			return usage.Errorf("a copy needs an empty data directory, but %s contains %s: use a machine without a control node, or another --data-dir", dataDir, name)
		}
	}
	return nil
}

// writeCopy changes the state in store into that of a copy without the settings in unset, and writes it with new keys.
func writeCopy(dataDir, raftAddr string, store *state.Store, term uint64, log *slog.Logger, unset ...string) ([]string, error) {
	cluster := ulid.Make().String()
	sn := store.Copied(cluster, time.Now(), unset...)
	var record bytes.Buffer
	if err := sn.Write(&record); err != nil {
		return nil, err
	}
	// The data directory is bound to this new node id. So it cannot be started with a
	// certificate of the original, even if the new keys are lost or never written.
	id := copyIdentity(sn)
	report, err := restoreLog(dataDir, Identity{id: id.ID}, raftAddr, &record, term, log)
	if err != nil {
		return nil, err
	}
	if err := writeCopyKeys(dataDir, id); err != nil {
		return nil, fmt.Errorf("create the keys of the copy: %w; empty %s before you try again", err, dataDir)
	}
	return append(report, fmt.Sprintf("it is a copy of cluster %s, with the name %s and its own CA %s", sn.CopyOf(), id.Cluster, filepath.Join(dataDir, clusterfiles.CopyDir, clusterfiles.CACert))), nil
}

// copyIdentity returns a new identity for the first control node of a copy.
func copyIdentity(sn *state.Snapshot) pki.Identity {
	cluster := sn.Cluster()
	return pki.Identity{Cluster: "copy-" + strings.ToLower(cluster[len(cluster)-8:]), Role: pki.RoleControl, ID: strings.ToLower(ulid.Make().String())}
}

// writeCopyKeys creates the authority, the gossip key and the first certificate of a copy.
func writeCopyKeys(dataDir string, id pki.Identity) error {
	dir := filepath.Join(dataDir, clusterfiles.CopyDir)
	ca, err := clusterfiles.Init(dir, id.Cluster, time.Now())
	if err != nil {
		return err
	}
	return errors.Join(os.Remove(filepath.Join(dir, clusterfiles.SealKey)), clusterfiles.IssueNode(ca, id, dir, nil, time.Now(), pki.NodeLifetime))
}
