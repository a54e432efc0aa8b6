package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"ecs/internal/atomicfile"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/usage"
)

// target is the data directory into which a Restorer writes a backup. Nothing here ever deletes a state.
type target struct {
	dir   string
	saved *Contents
	copy  bool
}

// mark is the content of markFile, which exists from the start of a restore until its end.
type mark struct {
	State    string // Contents.sum
	Copy     bool
	Node     pki.Identity
	Recovery string   // of the restored cluster; empty until the state is written
	Kept     []string `json:",omitempty"` // see Changes
}

// markFile is in Raft's directory, so that an operator who removes the state removes it too.
const markFile = "raft/restoring.json"

// Interrupted reports whether a Restorer has begun to write into a data directory, and has to run again.
func Interrupted(dataDir string) bool {
	_, err := os.Lstat(filepath.Join(dataDir, markFile))
	return err == nil
}

// readMark also reports whether the mark is that of this restore. By the time that a restore is
// repeated, the newest backup may be one that the restored cluster has made.
func (t target) readMark() (m mark, same bool) {
	var text []byte
	err := asOwner(t.dir, func() (err error) {
		text, err = os.ReadFile(filepath.Join(t.dir, markFile))
		return err
	})
	if err != nil || json.Unmarshal(text, &m) != nil {
		return m, false
	}
	return m, m.Copy == t.copy && (m.State == t.saved.sum || m.Recovery != "" && m.Recovery == t.saved.State.Recovery())
}

func (t target) writeMark(m mark) error {
	path := filepath.Join(t.dir, markFile)
	text, err := json.Marshal(m)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700)); err != nil {
		return err
	}
	return atomicfile.WriteSync(path, text, 0o600)
}

// resumes reports whether an earlier run of this restore was interrupted.
func (t target) resumes() bool {
	_, same := t.readMark()
	return same
}

// noteUnwritten sets Changes.Unwritten.
func (t target) noteUnwritten() {
	m, _ := t.readMark()
	changes := &t.saved.Changes
	for _, line := range changes.Kept {
		if _, written := slices.BinarySearch(m.Kept, line); !written {
			changes.Unwritten = append(changes.Unwritten, line)
		}
	}
}

func (t target) finish() error {
	return asOwner(t.dir, func() error { return removeFile(filepath.Join(t.dir, markFile)) })
}

func (t target) occupied() error {
	return usage.Errorf("the control node on this machine has the state of a cluster, which a restore never replaces. "+
		"If that cluster works, `ecsctl cluster init` prints its join commands; if it has lost its majority, use `ecsctl cluster recover`. "+
		"To go back to the backup, stop all control nodes, move everything in %s away, and run this command again", t.dir)
}

// check returns an error if the directory has another state than that of this restore. Raft must not run.
func (t target) check() error {
	if _, err := os.Lstat(filepath.Join(t.dir, "raft")); errors.Is(err, fs.ErrNotExist) || t.resumes() {
		return nil
	}
	return asOwner(t.dir, func() error {
		used, err := hasState(t.dir)
		if used {
			return t.occupied()
		}
		return err
	})
}

func (t target) dropCopyKeys() error {
	return asOwner(t.dir, func() error { return os.RemoveAll(filepath.Join(t.dir, clusterfiles.CopyDir)) })
}

// write writes the state unless an earlier run has, and the keys of a copy. It returns the node to which the directory then belongs.
func (t target) write(raftAddr string, say func(string)) (pki.Identity, error) {
	m, same := t.readMark()
	err := asOwner(t.dir, func() error {
		used, err := hasState(t.dir)
		switch {
		case err != nil:
		case !used:
			m, err = t.writeState(raftAddr, say)
		case !same:
			err = t.occupied()
		}
		if err != nil || !t.copy {
			return err
		}
		return writeCopyKeys(t.dir, m.Node)
	})
	return m.Node, err
}

func (t target) writeState(raftAddr string, say func(string)) (m mark, err error) {
	m = mark{State: t.saved.sum, Copy: t.copy, Kept: t.saved.Changes.Kept}
	m.Node = pki.Identity{Cluster: t.saved.Name(), Role: pki.RoleControl, ID: ulid.Make().String()}
	if t.copy {
		m.Node = copyIdentity(t.saved.store.Copied(ulid.Make().String(), time.Now()))
	}
	var record bytes.Buffer
	if err := errors.Join(t.saved.store.Snapshot().Write(&record), t.writeMark(m)); err != nil {
		return m, err
	}
	if m.Recovery, err = restoreAwaiting(t.dir, m.Node.ID, raftAddr, &record, t.saved.term, say); err != nil {
		return m, err
	}
	return m, t.writeMark(m)
}
