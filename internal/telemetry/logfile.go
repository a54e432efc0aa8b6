package telemetry

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Keep limits the files of a log. A zero field is no limit.
type Keep struct {
	Bytes int64         // of all files together
	Files int           // with the current one; at least 2
	Age   time.Duration // of the records
}

// usualParts is into how many files a log is divided if their number is not limited.
const usualParts = 16

// part returns at which size and age of a file the next one begins. The limits hold
// although only whole files are removed.
func (k Keep) part() (bytes int64, age time.Duration) {
	n := cmp.Or(k.Files, usualParts)
	return k.Bytes / int64(n), k.Age / time.Duration(n)
}

// LogFile is a log in files that only their owner can read: the current one at a path, and
// older ones whose names end with the time of their end. It is safe for concurrent use.
//
// Another program, such as logrotate, may also move the current file away: a new one is
// created within a second.
type LogFile struct {
	path   string
	keep   Keep
	faults *slog.Logger

	mu     sync.Mutex
	file   *os.File
	size   int64
	began  time.Time // the time of the first record
	looked time.Time
	pruned time.Time
	broken bool
	torn   bool // the last record was written only in part
}

// OpenLogFile appends to the file at path. Failures to write are logged to faults: the
// first one, and when writing works again.
func OpenLogFile(path string, keep Keep, faults *slog.Logger) (*LogFile, error) {
	f := &LogFile{path: path, keep: keep, faults: faults}
	if err := f.open(); err != nil {
		return nil, err
	}
	f.prune()
	return f, nil
}

func (f *LogFile) open() error {
	file, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if f.file != nil {
		_ = f.file.Close() // there is no buffered data to lose
	}
	f.file, f.looked, f.torn = file, time.Now(), false
	f.size, f.began = info.Size(), f.looked
	if f.size > 0 {
		f.began = firstTime(f.path, info.ModTime())
	}
	return nil
}

// firstTime returns the time of a file's first record, or otherwise if it has none.
func firstTime(path string, otherwise time.Time) time.Time {
	file, err := os.Open(path)
	if err != nil {
		return otherwise
	}
	defer file.Close()
	line, _ := bufio.NewReader(file).ReadBytes('\n') // a partial line is not JSON
	var record struct{ Time time.Time }
	if json.Unmarshal(line, &record) != nil || record.Time.IsZero() {
		return otherwise
	}
	return record.Time
}

const (
	// lookAgain is how often Write checks whether the file is still at its path.
	lookAgain = time.Second
	// pruneAgain is how often it looks for files that are too old.
	pruneAgain = time.Hour
)

// Write implements io.Writer for whole lines.
func (f *LogFile) Write(lines []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.follow()
	if err == nil {
		f.rotate(len(lines))
	}
	n := 0
	if err == nil {
		n, err = f.append(lines)
	}
	if err != nil && !f.broken {
		f.faults.Error("log records are lost", "path", f.path, "err", err)
	}
	if err == nil && f.broken {
		f.faults.Info("log records are written again", "path", f.path)
	}
	f.broken = err != nil
	return n, err
}

// append writes lines. If the previous ones were written only in part, for example because
// the disk was full, append ends them first, so that the new record is not damaged too.
func (f *LogFile) append(lines []byte) (int, error) {
	if f.torn {
		if _, err := f.file.Write([]byte("\n")); err != nil {
			return 0, err
		}
		f.torn = false
	}
	n, err := f.file.Write(lines)
	f.size += int64(n)
	f.torn = err != nil && n > 0
	return n, err
}

// follow reopens the file if there is another one or none at its path.
func (f *LogFile) follow() error {
	if f.file == nil {
		return os.ErrClosed
	}
	if time.Since(f.looked) < lookAgain && !f.broken {
		return nil
	}
	f.looked = time.Now()
	there, err := os.Stat(f.path)
	if errors.Is(err, os.ErrNotExist) {
		return f.open()
	}
	if err != nil {
		return err
	}
	mine, err := f.file.Stat()
	if err != nil || !os.SameFile(there, mine) {
		return f.open()
	}
	f.size = there.Size() // another program may have truncated it
	return nil
}

// partTime is the format of the time in the names of older files. It sorts by time.
const partTime = "20060102T150405.000000000Z"

// rotate begins the next file if more bytes don't fit into the current one, or if it is
// too old. After a failure the current one is used on.
func (f *LogFile) rotate(more int) {
	bytes, age := f.keep.part()
	full := f.keep.Bytes > 0 && f.size+int64(more) > bytes
	if f.size == 0 || !full && (f.keep.Age == 0 || time.Since(f.began) < age) {
		if f.keep.Age > 0 && time.Since(f.pruned) > pruneAgain {
			f.prune()
		}
		return
	}
	err := os.Rename(f.path, f.path+"."+time.Now().UTC().Format(partTime))
	if err == nil {
		err = f.open()
	}
	if err != nil {
		f.faults.Error("can't begin the next log file", "path", f.path, "err", err)
		return
	}
	f.prune()
}

// prune removes the oldest files beyond the limits. Those that another program has
// renamed belong to that program.
func (f *LogFile) prune() {
	f.pruned = time.Now()
	if err := f.removeOld(time.Now()); err != nil {
		f.faults.Error("can't remove old log files", "path", f.path, "err", err)
	}
}

func (f *LogFile) removeOld(now time.Time) error {
	all, err := os.ReadDir(filepath.Dir(f.path))
	if err != nil {
		return err
	}
	slices.Reverse(all) // ReadDir sorts by name, so the newest is first now
	part, span := f.keep.part()
	files, bytes := 1, part // of the current file, which may still grow
	var errs []error
	for _, entry := range all {
		end, ours := strings.CutPrefix(entry.Name(), filepath.Base(f.path)+".")
		ended, err := time.Parse(partTime, end)
		if !ours || err != nil {
			continue
		}
		info, err := entry.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		files++
		bytes += info.Size()
		if f.keep.Files > 0 && files > f.keep.Files || f.keep.Bytes > 0 && bytes > f.keep.Bytes || f.keep.Age > 0 && now.Sub(ended) > f.keep.Age-span {
			errs = append(errs, os.Remove(filepath.Join(filepath.Dir(f.path), entry.Name())))
		}
	}
	return errors.Join(errs...)
}

// Close closes the current file.
func (f *LogFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return fmt.Errorf("close %s: %w", f.path, os.ErrClosed)
	}
	err := f.file.Close()
	f.file = nil
	return err
}
