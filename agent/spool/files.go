package spool

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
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
// task's files). While it is live, <name>.counts says what its streams have received and what the
// files must hold. What the files don't hold may be in <name>.stdout-window and
// <name>.stderr-window, for attached readers and a Drain. A Drain keeps its mark in <name>.stdout-mark or
// <name>.stderr-mark. When the entry has finished, <name>.meta is written last,
// with the checksums of the files. Files without a meta file belong to a live entry or are left over.
const (
	suffixStdout  = ".stdout"
	suffixStderr  = ".stderr"
	suffixOutputs = ".outputs"
	suffixMeta    = ".meta"
	suffixCounts  = ".counts"
	// suffixWindow follows that of a stream, see live.
	suffixWindow = "-window"
	suffixMark   = "-mark" // likewise, see Drain
)

func suffixes() []string {
	return []string{suffixMeta, suffixStdout, suffixStderr, suffixOutputs, suffixCounts, suffixStdout + suffixWindow, suffixStderr + suffixWindow,
		suffixStdout + suffixMark, suffixStderr + suffixMark}
}

// fileName returns a name that no other entry has, now or after a restart. The serial
// number makes it unique among entries of the same attempt.
func fileName(tok task.AttemptID, serial uint64) string {
	return fmt.Sprintf("%s-%d-%d-%d", safe(string(tok.Task)), tok.Attempt, tok.Epoch, serial)
}

// safe returns an id that can be used as a file name, and a hash of any other.
func safe(id string) string {
	plain := func(c rune) bool {
		return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-'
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

// attemptOf returns the attempt for which fileName returns that name.
func attemptOf(name string) (tok task.AttemptID, ok bool) {
	parts := strings.Split(name, "-")
	numbers := max(0, len(parts)-3) // the id of a batch's item has a hyphen too
	tok.Task = task.ID(strings.Join(parts[:numbers], "-"))
	_, err := fmt.Sscanf(strings.Join(parts[numbers:], " "), "%d %d", &tok.Attempt, &tok.Epoch)
	return tok, err == nil && fileName(tok, serialOf(name)) == name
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
			tok, ours := attemptOf(name)
			if !ours {
				s.log.Warn("ignored a file that is not of the output spool", "file", filepath.Join(s.dir, f.Name()), "err", err)
				continue
			}
			l = s.loadUndescribed(tok, name, err)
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
		s.mu.files.charge(l.record, l.disk)
		s.holdLocked(l.record, 0, l.at)
		s.mu.serial = max(s.mu.serial, serialOf(l.name))
		names[l.name] = true
	}
	victims = append(victims, s.evictLocked()...)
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
		return loaded{}, err
	}
	tok := task.AttemptID{Task: task.ID(m.Task), Attempt: m.Attempt, Epoch: m.Epoch}
	r := newRecord(s, tok, name, 0)
	r.owner, r.evictsEarly, r.awaited = m.Owner, m.EvictsEarly, m.Awaited
	r.foundOnDisk()
	if m.Keep > 0 {
		r.keep = time.Duration(m.Keep) * time.Second
	}
	for _, part := range []struct {
		stream *stream
		metaStream
	}{{r.streams[0], m.Stdout}, {r.streams[1], m.Stderr}, {r.tar, m.Outputs}} {
		if err := part.stream.restore(part.metaStream); err != nil {
			part.stream.markDamaged(err)
		}
	}
	disk := m.Stdout.Kept + m.Stderr.Kept + m.Outputs.Kept
	for _, st := range r.streams {
		st.window.resume() // its reader may not have everything yet
		st.window.close()
		disk += st.window.space
	}
	return loaded{record: r, disk: disk, at: info.ModTime()}, nil
}

// loadUndescribed returns the record of an entry whose meta file is damaged. It stays as long as
// any other, so that readers learn what became of the output.
func (s *Spool) loadUndescribed(tok task.AttemptID, name string, cause error) loaded {
	l := loaded{record: newRecord(s, tok, name, 0), at: time.Now()}
	l.undescribed = true
	l.foundOnDisk()
	l.logDamage(suffixMeta, cause)
	for _, suffix := range suffixes() {
		if info, err := os.Stat(l.path(suffix)); err == nil && suffix == suffixMeta {
			l.at = info.ModTime()
		} else if err == nil {
			l.disk += info.Size()
		}
	}
	return l
}

// restore sets a stream to its state after its end. An error means that its file is damaged.
// Only the size is checked here, so that opening the spool does not read all output.
func (s *stream) restore(m metaStream) error {
	s.writing.ended, s.writing.full = true, true
	s.mu.ended, s.mu.file = true, m.Kept > 0
	s.mu.kept, s.mu.bytes, s.mu.sums = m.Kept, m.Bytes, sumsFrom(m.Kept, ChunkBytes)
	if m.Kept == 0 {
		return nil
	}
	if len(m.SHA256) == sha256.Size {
		s.mu.sha256 = m.SHA256
	}
	if len(m.Sums) > 0 {
		sums, err := decodeSums(m.Sums)
		if err != nil || sums.end != m.Kept {
			return errors.New("it was damaged before its task ended")
		}
		s.mu.sums = sums
	}
	info, err := os.Stat(s.record.path(s.suffix))
	if err == nil && info.Size() != m.Kept {
		return fmt.Errorf("it has %d bytes, want %d", info.Size(), m.Kept)
	}
	return err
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
		s.log.Info("removing output that has no meta file and no running attempt", "files", filepath.Join(s.dir, name+".*"))
		for _, suffix := range suffixes() {
			if err := os.Remove(filepath.Join(s.dir, name+suffix)); err != nil && !errors.Is(err, os.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}
