package container

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ecs/agent/runtime/allowlist"
	"ecs/internal/atomicfile"
	"ecs/internal/task"
)

// Record is what the agent's next process has to know about an attempt that may have
// started. Agents of other releases read and write it too.
type Record struct {
	Container string        `json:"container"` // its id
	Nonce     string        `json:"nonce"`
	Cgroup    string        `json:"cgroup"`
	CPU       time.Duration `json:"cpu,omitempty"` // see countCPU
	GVisor    bool          `json:"gvisor,omitempty"`
	// A container that was started directly also records its own directory, the task id in its
	// reference container's attempt ID, and its image's stop signal.
	Direct     string `json:"direct,omitempty"`
	Reference  string `json:"template,omitempty"`
	StopSignal string `json:"stop_signal,omitempty"`
	Port       Port   `json:"port,omitzero"` // only if it has a network
	// SharedReference replaces Reference if the container's image is not that of its reference container. Earlier releases would
	// save such a container with the reference container's image, and fail instead.
	SharedReference string `json:"shared_template,omitempty"`
	// StartWeight is the CPU weight for StartMilliCPU.
	StartWeight int64 `json:"start_weight,omitempty"`
	// LongPauses means that its init reads waiting renewals before it acts on the end of its lease. That of earlier
	// releases does not, and so must be thawed within the lease that it knows.
	LongPauses bool `json:"long_pauses,omitempty"`
	// Hosts is set once the task's list of hosts has changed, or has refused something.
	Hosts *allowlist.State `json:"hosts,omitempty"`
}

// Port is the record of an egress.Port.
type Port struct {
	Address netip.Addr `json:"address"`
	Index   int        `json:"index"`
	Bridge  int        `json:"bridge"`
}

// owners returns the attempts of containers by container id, as recorded. A damaged record counts
// as deleted, and the adoption of its attempt logs it. A record that can't be read for another
// reason is an error if keep returns true for its attempt.
func (h *Dirs) owners(keep func(task.AttemptID) bool) (map[string]task.AttemptID, error) {
	found := map[string]task.AttemptID{}
	_, err := h.eachRecord(keep, func(t task.AttemptID, r Record) { found[r.Container] = t })
	return found, err
}

// References returns the reference containers of the attempts for which keep returns true, or nil if they are not all known.
func (h *Dirs) References(keep func(task.AttemptID) bool) map[string]bool {
	found := map[string]bool{}
	if damaged, err := h.eachRecord(keep, func(_ task.AttemptID, r Record) { found[cmp.Or(r.Reference, r.SharedReference)] = true }); damaged || err != nil {
		return nil
	}
	return found
}

// HasAttempts reports whether there is a record of an attempt.
func (h *Dirs) HasAttempts() (some bool) {
	_, _ = h.eachRecord(func(t task.AttemptID) bool { some = some || !isWarmAttemptID(t); return false }, nil) // Reap reports errors
	return some
}

// eachRecord calls do with the records of the attempts that are kept, and reports whether it has
// left out a damaged one.
func (h *Dirs) eachRecord(keep func(task.AttemptID) bool, do func(task.AttemptID, Record)) (damaged bool, err error) {
	entries, err := os.ReadDir(h.root)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, e := range entries {
		t, ok := AttemptIDOfDir(e.Name())
		if !ok || !strings.HasSuffix(e.Name(), recordEnd) || !keep(t) {
			continue
		}
		r, gone := readRecord(filepath.Join(h.root, e.Name()))
		switch {
		case gone == nil:
			do(t, r)
		case errors.Is(gone, errDamaged):
			damaged = true
		case !errors.Is(gone, fs.ErrNotExist):
			err = errors.Join(err, fmt.Errorf("record %s: %w", e.Name(), gone))
		}
	}
	return damaged, err
}

// errDamaged means that reading a record again would not help.
var errDamaged = errors.New("the record is damaged")

// checksumMember begins the last member of a record, which has the checksum of the text before it.
// Earlier releases ignore it, and write none.
const checksumMember = `,"crc32c":`

// sealRecord ends a JSON object, which lacks its closing brace, with its checksum.
func sealRecord(text []byte) []byte {
	return fmt.Appendf(nil, "%s%s%d}", text, checksumMember, crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)))
}

func readRecord(path string) (r Record, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return Record{}, err
	}
	if at := bytes.LastIndex(text, []byte(checksumMember)); at >= 0 && !bytes.Equal(text, sealRecord(text[:at])) {
		return Record{}, fmt.Errorf("%w: its checksum does not match", errDamaged)
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return Record{}, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return r, nil
}

// find returns the record of an attempt that may have started.
func (h *Dirs) find(t task.AttemptID) (Dir, Record, error) {
	// One listing serves all adoptions, which would otherwise take quadratic time.
	h.listed.Lock()
	defer h.listed.Unlock()
	r, err := readRecord(h.listed.dirs[t].record)
	if errors.Is(err, fs.ErrNotExist) {
		if h.listed.dirs, err = h.list(); err == nil {
			r, err = readRecord(h.listed.dirs[t].record)
		}
	}
	return h.listed.dirs[t], r, err
}

// list returns the directories of all attempts that have a record.
func (h *Dirs) list() (map[task.AttemptID]Dir, error) {
	entries, err := os.ReadDir(h.root)
	found, paths := map[task.AttemptID]Dir{}, map[string]string{}
	for _, e := range entries {
		if t, ok := AttemptIDOfDir(e.Name()); ok && strings.HasSuffix(e.Name(), recordEnd) {
			found[t] = Dir{record: filepath.Join(h.root, e.Name())}
		} else if ok && !strings.HasSuffix(e.Name(), historyEnd) {
			paths[suffixOf(e.Name())] = filepath.Join(h.root, e.Name())
		}
	}
	for t, dir := range found {
		found[t] = Dir{paths[suffixOf(dir.record)], dir.record}
	}
	return found, err
}

// forget removes the records of earlier containers of the same attempt.
func (h *Dirs) forget(t task.AttemptID) error {
	names, err := NamesOf(h.root, t)
	for _, name := range names {
		if !strings.HasSuffix(name, recordEnd) {
			continue
		}
		if gone := os.Remove(filepath.Join(h.root, name)); gone != nil && !errors.Is(gone, fs.ErrNotExist) {
			err = errors.Join(err, gone)
		}
	}
	return err
}

// write stores the record for the agent's next process.
func (h Dir) write(r Record) error {
	text, err := json.Marshal(r)
	if err == nil {
		err = atomicfile.Write(h.record, sealRecord(text[:len(text)-1]), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the container's record: %w", err)
	}
	return nil
}
