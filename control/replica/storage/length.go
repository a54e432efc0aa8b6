package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"ecs/internal/atomicfile"
)

// length says how far the stores had come. Each number is recorded only after the stores have it
// on disk, so stores that show less have lost something.
type length struct {
	LogIndex      uint64 // of the last entry
	LogTerm       uint64 // of the last entry; 0 if it is not known
	SnapshotIndex uint64 // of the newest snapshot
	Term          uint64
	VoteTerm      uint64 // the last term in which the node voted
}

// encode returns the numbers in big-endian order, followed by their checksum.
func (l length) encode() []byte {
	b := make([]byte, 0, lengthSize+checksumSize)
	for _, n := range []uint64{l.LogIndex, l.LogTerm, l.SnapshotIndex, l.Term, l.VoteTerm} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return append(b, checksum(b)...)
}

const lengthSize = 5 * 8

func decodeLength(b []byte) (l length, err error) {
	if len(b) != lengthSize+checksumSize || !matches(b[lengthSize:], b[:lengthSize]) {
		return l, errChecksum
	}
	_, err = binary.Decode(b, binary.BigEndian, &l)
	return l, err
}

// readLength returns nil if there is no file, as in the directory of an earlier release.
func readLength(path string) (*length, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, asDamage(path, err)
	}
	l, err := decodeLength(b)
	return &l, asDamage(path, err)
}

// lengthRecord keeps the length in a file. It overwrites the file after each change but does not
// wait for the disk, so that a commit waits only once. The kernel keeps the change if the process
// is killed. After a power failure the file may be older, but never torn, because it is smaller
// than a sector.
type lengthRecord struct {
	mu   sync.Mutex
	file *os.File // nil until the stores are verified
	now  length
}

// open starts to record. The file is created with l if create is set, and has l otherwise.
func (r *lengthRecord) open(path string, l length, create bool) error {
	if create {
		if err := atomicfile.WriteSync(path, l.encode(), 0o600); err != nil {
			return fmt.Errorf("record the log's length: %w", err)
		}
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("record the log's length: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.file, r.now = file, l
	return nil
}

// update changes the length and writes it, without waiting for the disk.
func (r *lengthRecord) update(change func(*length)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.now)
	if _, err := r.file.WriteAt(r.now.encode(), 0); err != nil {
		return fmt.Errorf("record the log's length: %w", err)
	}
	return nil
}

// sync waits until the disk has the length. It does not hold up update.
func (r *lengthRecord) sync() error {
	if err := r.file.Sync(); err != nil {
		return fmt.Errorf("record the log's length: %w", err)
	}
	return nil
}

func (r *lengthRecord) close() error {
	if r.file == nil {
		return nil
	}
	return errors.Join(r.sync(), r.file.Close())
}
