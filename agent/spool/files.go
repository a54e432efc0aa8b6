package spool

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/internal/atomicfile"
	"ecs/internal/task"
)

// An entry has the files <name>.stdout, <name>.stderr and <name>.outputs (the tar of the
// task's files). While it is live and its streams have received more than the files hold,
// there is <name>.counts. What the files don't hold may be in <name>.stdout-window and
// <name>.stderr-window, for attached readers. When it has finished, <name>.meta is written last. Files
// without a meta file belong to a live entry or are left over.
const (
	suffixStdout  = ".stdout"
	suffixStderr  = ".stderr"
	suffixOutputs = ".outputs"
	suffixMeta    = ".meta"
	suffixCounts  = ".counts"
	// suffixWindow follows that of a stream, see live.
	suffixWindow = "-window"
)

func suffixes() []string {
	return []string{suffixMeta, suffixStdout, suffixStderr, suffixOutputs, suffixCounts, suffixStdout + suffixWindow, suffixStderr + suffixWindow}
}

// fileName returns a name that no other entry has, now or after a restart. The serial
// number makes it unique among entries of the same attempt.
func fileName(tok task.AttemptID, serial uint64) string {
	return fmt.Sprintf("%s-%d-%d-%d", safe(string(tok.Task)), tok.Attempt, tok.Epoch, serial)
}

// safe returns an id that can be used as a file name, and a hash of any other.
func safe(id string) string {
	plain := func(c rune) bool {
		return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_'
	}
	if id != "" && len(id) <= 64 && strings.IndexFunc(id, func(c rune) bool { return !plain(c) }) < 0 {
		return id
	}
	h := fnv.New64a()
	h.Write([]byte(id))
	return "x" + hex.EncodeToString(h.Sum(nil))
}

// serialOf returns the serial number in a name.
func serialOf(name string) uint64 {
	n, err := strconv.ParseUint(name[strings.LastIndexByte(name, '-')+1:], 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// meta is the content of a finished entry's meta file.
type meta struct {
	Task    string     `json:"task"`
	Attempt int        `json:"attempt"`
	Epoch   uint64     `json:"epoch"`
	Stdout  metaStream `json:"stdout"`
	Stderr  metaStream `json:"stderr"`
	Outputs metaStream `json:"outputs,omitzero"`
	Keep    int64      `json:"keep_s,omitzero"` // seconds after the end; 0, from early versions: MaxAge
}

type metaStream struct {
	Bytes int64 `json:"bytes"`
	Kept  int64 `json:"kept"`
}

// write writes the file completely or not at all. It is not synced to disk: after a crash
// of the machine, load compares it with the data.
func (m meta) write(path string) error {
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, data, 0o600)
}

func decodeMeta(data []byte) (meta, error) {
	var m meta
	if err := json.Unmarshal(data, &m); err != nil {
		return meta{}, err
	}
	for _, s := range []metaStream{m.Stdout, m.Stderr, m.Outputs} {
		if s.Kept < 0 || s.Bytes < s.Kept {
			return meta{}, fmt.Errorf("it claims to keep %d of %d bytes", s.Kept, s.Bytes)
		}
	}
	if m.Task == "" {
		return meta{}, errors.New("no task id")
	}
	return m, nil
}

// loaded is a record that was read from disk.
type loaded struct {
	*record
	disk int64
	at   time.Time
}

// load reads the finished entries of an earlier process, and notes the unfinished ones.
func (s *Spool) load() error {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	var found []loaded
	var rest []string
	for _, f := range files {
		name, isMeta := strings.CutSuffix(f.Name(), suffixMeta)
		if !isMeta {
			rest = append(rest, f.Name())
			continue
		}
		l, err := s.loadOne(name)
		if err != nil {
			s.log.Warn("dropped the damaged output of an earlier run", "file", f.Name(), "err", err)
			if err := os.Remove(filepath.Join(s.dir, f.Name())); err != nil {
				return err
			}
			continue
		}
		found = append(found, l)
	}
	slices.SortFunc(found, func(a, b loaded) int {
		return cmp.Or(a.at.Compare(b.at), strings.Compare(a.name, b.name))
	})
	return s.noteOrphans(rest, s.register(found))
}

// register adds the records, oldest first, to the spool.
func (s *Spool) register(found []loaded) (names map[string]bool) {
	names = map[string]bool{}
	var victims []*record
	s.mu.Lock()
	for _, l := range found {
		if old := s.mu.records[l.tok]; old != nil {
			s.removeLocked(old)
			victims = append(victims, old)
		}
		s.mu.records[l.tok] = l.record
		l.record.disk = l.disk
		s.mu.disk += l.disk
		s.holdLocked(l.record, 0, l.at)
		s.mu.serial = max(s.mu.serial, serialOf(l.name))
		names[l.name] = true
	}
	victims = append(victims, s.evictLocked(0)...)
	s.mu.Unlock()
	dropAll(victims)
	return names
}

func (s *Spool) loadOne(name string) (loaded, error) {
	path := filepath.Join(s.dir, name)
	info, err := os.Stat(path + suffixMeta)
	if err != nil {
		return loaded{}, err
	}
	data, err := os.ReadFile(path + suffixMeta)
	if err != nil {
		return loaded{}, err
	}
	m, err := decodeMeta(data)
	if err != nil {
		return loaded{}, fmt.Errorf("decode %s: %w", name+suffixMeta, err)
	}
	tok := task.AttemptID{Task: task.ID(m.Task), Attempt: m.Attempt, Epoch: m.Epoch}
	r := newRecord(s, tok, name, 0)
	r.foundOnDisk()
	if m.Keep > 0 {
		r.keep = time.Duration(m.Keep) * time.Second
	}
	for _, part := range []struct {
		stream *stream
		metaStream
	}{{r.streams[0], m.Stdout}, {r.streams[1], m.Stderr}, {r.tar, m.Outputs}} {
		if err := part.stream.restore(part.metaStream); err != nil {
			return loaded{}, err
		}
	}
	disk := m.Stdout.Kept + m.Stderr.Kept + m.Outputs.Kept
	for _, st := range r.streams {
		if err := st.resumeWindow(); err != nil { // its reader may not have everything yet
			return loaded{}, err
		}
		st.closeWindow()
		disk += st.writing.windowSpace
	}
	return loaded{record: r, disk: disk, at: info.ModTime()}, nil
}

// restore sets a stream to its state after its end.
func (s *stream) restore(m metaStream) error {
	if m.Kept > 0 {
		info, err := os.Stat(s.record.path(s.suffix))
		if err != nil {
			return err
		}
		if info.Size() != m.Kept {
			return fmt.Errorf("%s has %d bytes, want %d", info.Name(), info.Size(), m.Kept)
		}
	}
	s.writing.ended, s.writing.full = true, true
	s.mu.ended, s.mu.file = true, m.Kept > 0
	s.mu.kept, s.mu.bytes = m.Kept, m.Bytes
	return nil
}

// noteOrphans notes the files of unfinished entries, and removes useless ones. It ignores
// files that are not named like the spool's.
func (s *Spool) noteOrphans(files []string, owned map[string]bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range files {
		if strings.HasSuffix(f, atomicfile.Suffix) {
			if err := os.Remove(filepath.Join(s.dir, f)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			continue
		}
		for _, suffix := range suffixes()[1:] {
			if name, ok := strings.CutSuffix(f, suffix); ok && !owned[name] {
				s.mu.orphans[name] = true
				s.mu.serial = max(s.mu.serial, serialOf(name))
			}
		}
	}
	return nil
}

// Keep protects the entry of that name from Sweep, because it will be reopened.
func (s *Spool) Keep(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.orphans, name)
}

// Sweep removes the unfinished entries of an earlier process that were neither reopened
// nor protected with Keep.
func (s *Spool) Sweep() error {
	s.mu.Lock()
	orphans := s.mu.orphans
	s.mu.orphans = map[string]bool{}
	s.mu.Unlock()
	var errs []error
	for name := range orphans {
		for _, suffix := range suffixes() {
			if err := os.Remove(filepath.Join(s.dir, name+suffix)); err != nil && !errors.Is(err, os.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}
