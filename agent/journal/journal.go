// Package journal stores what an agent needs to adopt its containers after a restart: one
// file for each attempt that may have started, until its result has been acknowledged,
// and one for the lease.
//
// The journal has to survive the process, but not the machine: nothing is synced to disk,
// and records of another boot are useless. It contains no secrets. Files that can't be
// read are logged and removed. Each record has a second name, its marker, which shows that the
// record is missing if it was deleted.
//
// Each file has a CRC-32C. Two faults together can remain unnoticed, such as the deletion of a record and its marker.
package journal

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/atomicfile"
	"ecs/internal/task"
)

const (
	// maxRecords and maxRecord limit the number of records and the size of each. Attempts
	// beyond them are not started.
	maxRecords = 4096
	maxRecord  = 8 << 20

	suffixRecord = ".attempt"
	// suffixMarker follows the name of the record. Earlier versions take the marker for a temporary
	// file and remove it, so that it does not outlast a record that they remove.
	suffixMarker = ".begun" + atomicfile.Suffix
	leaseName    = "lease"
	probeName    = "probe" + atomicfile.Suffix
)

// Record describes one attempt that may have started.
type Record struct {
	AttemptID  task.AttemptID
	Spec       task.Spec // without its secrets
	CID, Owner string
	Begun      time.Time    // when its program was about to start
	Digest     string       // the digest of its image
	GPUs       []string     // the IDs of its GPUs
	Output     string       // the name of its entry in the spool
	Timings    task.Timings // so far
	// StoreURL and StoreFolder say where in an object store its result belongs. They may be empty.
	StoreURL, StoreFolder string
	// Stop is set if the agent was ending the attempt.
	Stop *Stop
	// Result is set once the attempt has ended, with the times below.
	Result             *task.Result
	StartedAt, EndedAt time.Time
}

// Stop is the outcome of an attempt that is being ended.
type Stop struct {
	Outcome task.Outcome `json:"outcome"`
	Reason  string       `json:"reason"`
	// ForDisk is true if the agent ends the attempt because of its disk use.
	ForDisk bool `json:"for_disk,omitzero"`
	// KillAt is when the program is killed, after its stop signal; zero: at once.
	KillAt time.Time `json:"kill_at,omitzero"`
}

// Lease is the last known state of the node's lease.
type Lease struct {
	Boot    string        // identifies the boot of the machine
	Epoch   uint64        // 0: no session to resume
	Contact time.Duration // since boot
	Length  time.Duration
}

// Journal is the journal of one agent. Its methods are safe for concurrent use. With an
// empty directory name it stores nothing.
type Journal struct {
	dir       string
	log       *slog.Logger
	abandoned atomic.Bool // see Abandon

	mu struct {
		sync.Mutex
		records map[task.AttemptID]bool
		failed  error // the error of the last Put
	}
	lease struct {
		sync.Mutex
		file *os.File
	}
}

// New makes a journal in dir. Nothing is read or written before Load.
func New(dir string, log *slog.Logger) *Journal {
	j := &Journal{dir: dir, log: log}
	j.mu.records = map[task.AttemptID]bool{}
	return j
}

func (j *Journal) drop(name string) error {
	if err := os.Remove(filepath.Join(j.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// fileName returns the name of an attempt's file.
func fileName(tok task.AttemptID) string {
	sum := sha256.Sum256([]byte(tok.Task))
	return fmt.Sprintf("%s-%d-%d%s", hex.EncodeToString(sum[:16]), tok.Attempt, tok.Epoch, suffixRecord)
}

// Put stores a record and replaces an earlier one of the attempt. If it returns nil, the
// record survives the process.
func (j *Journal) Put(r Record) error {
	if j.dir == "" || j.abandoned.Load() {
		return nil
	}
	err := j.put(r)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		err = fmt.Errorf("write the journal: %w", err)
	}
	j.mu.failed = err
	return err
}

func (j *Journal) put(r Record) error {
	data, err := encode(r)
	if err != nil {
		return err
	}
	j.mu.Lock()
	known := j.mu.records[r.AttemptID]
	full := !known && len(j.mu.records) >= maxRecords
	if !full {
		j.mu.records[r.AttemptID] = true
	}
	j.mu.Unlock()
	if full {
		return fmt.Errorf("it is full, with %d attempts", maxRecords)
	}
	err = j.write(fileName(r.AttemptID), data)
	if err == nil && !known {
		j.mark(fileName(r.AttemptID))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if err == nil {
		j.mu.records[r.AttemptID] = true // there may have been a Remove meanwhile
	} else if !known {
		delete(j.mu.records, r.AttemptID)
	}
	return err
}

// mark makes the marker of a record. It is a hard link, because that is the cheapest way to make
// a name. Its content is never read.
func (j *Journal) mark(name string) {
	path := filepath.Join(j.dir, name)
	if err := os.Link(path, path+suffixMarker); err != nil && !errors.Is(err, fs.ErrExist) {
		j.log.Warn("the loss of a file of the journal would not be noticed", "file", path, "err", err)
	}
}

// write writes a file that exists either with its whole content or not at all.
func (j *Journal) write(name string, data []byte) error {
	return atomicfile.Write(filepath.Join(j.dir, name), data, 0o600)
}

// Remove deletes an attempt's record.
func (j *Journal) Remove(tok task.AttemptID) {
	j.mu.Lock()
	known := j.mu.records[tok] && !j.abandoned.Load()
	if known {
		delete(j.mu.records, tok) // before the file, so that a concurrent Put registers it again
	}
	j.mu.Unlock()
	if !known {
		return
	}
	name := fileName(tok)
	err := j.drop(name + suffixMarker) // first, because a marker without its record means damage
	if err == nil {
		err = j.drop(name)
	}
	if err != nil {
		j.log.Warn("could not remove an attempt from the journal", "task", tok.Task, "attempt", tok.Attempt, "err", err)
		j.mu.Lock()
		defer j.mu.Unlock()
		j.mu.records[tok] = true
	}
}

// SetLease stores the lease.
func (j *Journal) SetLease(l Lease) error {
	if j.dir == "" || j.abandoned.Load() {
		return nil
	}
	return j.writeLease(encodeLease(l))
}

func (j *Journal) writeLease(data []byte) error {
	j.lease.Lock()
	defer j.lease.Unlock()
	if j.lease.file == nil {
		f, err := os.OpenFile(filepath.Join(j.dir, leaseName), os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return fmt.Errorf("write the lease to the journal: %w", err)
		}
		j.lease.file = f
	}
	if _, err := j.lease.file.WriteAt(data, 0); err != nil {
		return fmt.Errorf("write the lease to the journal: %w", err)
	}
	return nil
}

// Check returns the error of the last Put, and first tries whether writing works again.
func (j *Journal) Check() error {
	j.mu.Lock()
	err := j.mu.failed
	full := len(j.mu.records) >= maxRecords
	j.mu.Unlock()
	if err == nil || full {
		return err
	}
	if err = j.write(probeName, make([]byte, 4096)); err == nil {
		err = j.drop(probeName)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.failed = err
	return err
}

// Attempts returns the number of attempts in the journal.
func (j *Journal) Attempts() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.mu.records)
}

// Abandon stops all writes and removals, as the end of the process would.
func (j *Journal) Abandon() { j.abandoned.Store(true) }

// Close closes the lease's file.
func (j *Journal) Close() error {
	j.lease.Lock()
	defer j.lease.Unlock()
	f := j.lease.file
	j.lease.file = nil
	if f == nil {
		return nil
	}
	return f.Close()
}
