package journal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"ecs/internal/atomicfile"
)

// Left is what an earlier process left in the journal.
type Left struct {
	Records []Record
	// Lease has no epoch if a record was refused. A leader would take an attempt that a resumed
	// session does not name for one that has not arrived, and have it started a second time.
	Lease Lease
	// Refused counts the records that can't be read or are missing. Which attempts they were, and
	// whether those ran, is unknown.
	Refused int
}

// Load reads the journal of an earlier process. Errors are those of the directory, and those
// of a file that may be intact but can't be read at the moment.
func (j *Journal) Load() (Left, error) {
	if j.dir == "" {
		return Left{}, nil
	}
	if err := os.MkdirAll(j.dir, 0o700); err != nil {
		return Left{}, fmt.Errorf("make the journal: %w", err)
	}
	files, err := os.ReadDir(j.dir)
	if err != nil {
		return Left{}, fmt.Errorf("read the journal: %w", err)
	}
	clear(j.mu.records)
	left, useless, err := j.readAll(files)
	if err != nil {
		return Left{}, fmt.Errorf("read the journal: %w", err)
	}
	if left.Refused > 0 && left.Lease.Epoch != 0 {
		// This is stored before the signs of the damage are removed, as the process may end at any time.
		left.Lease.Epoch = 0
		if err := j.writeLease(encodeLoadedLease(left.Lease)); err != nil {
			j.log.Warn("the damaged files of the journal stay", "err", err)
			return left, nil
		}
	}
	for _, name := range useless {
		if err := j.drop(name); err != nil {
			return Left{}, fmt.Errorf("read the journal: %w", err)
		}
	}
	return left, nil
}

// readAll reads the files, and returns the names of those that are to be removed.
func (j *Journal) readAll(files []os.DirEntry) (left Left, useless []string, _ error) {
	valid := map[string]bool{} // has a key for each file so far
	for _, f := range files {  // they are sorted, so a record comes before its marker
		name := f.Name()
		var err error
		switch record, isMarker := strings.CutSuffix(name, suffixMarker); {
		case name == leaseName:
			left.Lease, err = readFile(filepath.Join(j.dir, name), decodeLease)
		case strings.HasSuffix(name, suffixRecord):
			if err = j.readRecord(name, &left); err != nil {
				left.Refused++
			}
		case isMarker && !valid[record]:
			if _, exists := valid[record]; !exists {
				j.logDamage(record, os.ErrNotExist)
				left.Refused++
			}
			useless = append(useless, name)
		case !isMarker && strings.HasSuffix(name, atomicfile.Suffix):
			useless = append(useless, name)
		}
		if saysNothingOfTheFile(err) {
			return Left{}, nil, err
		}
		if valid[name] = err == nil; err != nil {
			j.logDamage(name, err)
			useless = append(useless, name)
		}
	}
	if _, exists := valid[leaseName]; !exists && len(left.Records) > 0 {
		j.logDamage(leaseName, os.ErrNotExist)
	}
	return left, useless, nil
}

// saysNothingOfTheFile reports whether an error comes from a lack of resources or rights.
func saysNothingOfTheFile(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM) || errors.Is(err, os.ErrPermission)
}

func (j *Journal) logDamage(name string, cause error) {
	j.log.Warn("a file of the journal is damaged", "file", filepath.Join(j.dir, name), "err", cause)
}

// readRecord adds the record in a file to left and to the known ones.
func (j *Journal) readRecord(name string, left *Left) error {
	r, err := readFile(filepath.Join(j.dir, name), decode)
	if err == nil {
		err = j.register(name, r)
	}
	if err != nil {
		return err
	}
	j.mark(name) // an earlier version has made no marker
	left.Records = append(left.Records, r)
	return nil
}

// register adds a record that was read to the known ones.
func (j *Journal) register(name string, r Record) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case fileName(r.AttemptID) != name:
		return fmt.Errorf("its content belongs to %v, whose file has another name", r.AttemptID)
	case len(j.mu.records) >= maxRecords:
		return fmt.Errorf("there are already %d records", maxRecords)
	}
	j.mu.records[r.AttemptID] = true
	return nil
}

func readFile[T any](path string, decode func([]byte) (T, error)) (none T, err error) {
	f, err := os.Open(path)
	if err != nil {
		return none, err
	}
	data, err := io.ReadAll(io.LimitReader(f, maxRecord+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return none, err
	}
	return decode(data)
}
