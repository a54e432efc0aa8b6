package batch

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

const (
	// heldInMemory is how many bytes a backlog keeps before it uses its file.
	heldInMemory = 8 << 20
	// entryCost is roughly the memory for an item without output.
	entryCost = 128
)

// backlog holds the output of items that have ended before an earlier one. What does not fit into
// its share of memory goes into a temporary file, and then costs 16 bytes of memory for each item.
type backlog struct {
	items  int // of the batch
	memory map[int]printout
	room   int // bytes that memory may still take

	file    *os.File // nil until it is needed
	extents []extent // by index
	inFile  int      // how many items the file has
	end     int64    // of the file
}

// extent is where the file has an item's stdout, which its stderr follows.
type extent struct {
	end            int64 // the offset after both, plus 1; 0: the item is not in the file
	stdout, stderr uint32
}

func newBacklog(items, memory int) *backlog {
	return &backlog{items: items, memory: make(map[int]printout), room: memory}
}

func (p printout) cost() int { return cap(p.stdout) + cap(p.stderr) + entryCost }

// put keeps the output of an item.
func (b *backlog) put(index int, p printout) (err error) {
	if index < 0 || index >= b.items {
		return fmt.Errorf("the cluster has sent a result for item %d, but the batch has %s", index, items(b.items))
	}
	if p.cost() <= b.room {
		b.memory[index], b.room = p, b.room-p.cost()
		return nil
	}
	if b.file == nil {
		if b.file, err = temporaryFile(); err != nil {
			return fileError(err)
		}
		b.extents = make([]extent, b.items)
	}
	for _, stream := range [][]byte{p.stdout, p.stderr} {
		if _, err := b.file.WriteAt(stream, b.end); err != nil {
			return fileError(err)
		}
		b.end += int64(len(stream))
	}
	b.extents[index] = extent{b.end + 1, uint32(len(p.stdout)), uint32(len(p.stderr))}
	b.inFile++
	return nil
}

// take removes the output of an item, if the backlog has it.
func (b *backlog) take(index int) (p printout, ok bool, err error) {
	if p, ok = b.memory[index]; ok {
		delete(b.memory, index)
		b.room += p.cost()
		return p, true, nil
	}
	if index >= len(b.extents) || b.extents[index].end == 0 {
		return p, false, nil
	}
	at := b.extents[index]
	both := make([]byte, at.stdout+at.stderr)
	_, err = b.file.ReadAt(both, at.end-1-int64(len(both)))
	b.extents[index] = extent{}
	if b.inFile--; b.inFile == 0 && err == nil {
		b.end, err = 0, b.file.Truncate(0)
	}
	if err != nil {
		return p, false, fileError(err)
	}
	return printout{both[:at.stdout], both[at.stdout:]}, true, nil
}

func (b *backlog) close() {
	if b.file != nil {
		_ = b.file.Close() // its content is no longer needed
	}
}

func fileError(err error) error {
	return fmt.Errorf("keep the output that waits for an earlier item: %w\n(set TMPDIR to a directory with enough space, or use --unordered, which needs none)", err)
}

// temporaryFile returns a file that the system removes when it is closed, also if the process is killed.
func temporaryFile() (*os.File, error) {
	name, flags := filepath.Join(os.TempDir(), "ecsctl-batch-"+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL
	if runtime.GOOS == "windows" {
		const deleteOnClose = 0x04000000 // FILE_FLAG_DELETE_ON_CLOSE
		return os.OpenFile(name, flags|deleteOnClose, 0o600)
	}
	file, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(name); err != nil {
		_ = file.Close() // it is empty
		return nil, err
	}
	return file, nil
}
