// Package spool keeps what is too large for the memory of ecsctl in temporary files.
package spool

import (
	"encoding/binary"
	"fmt"
	"os"
	"sort"
	"sync"

	"ecs/internal/pki/seal"
)

const (
	// blockSize is the size at which a block gets no further row. Reading one row reads its whole block.
	blockSize = 32 << 10
	// blocksInMemory is how many blocks a list has before it needs a file.
	blocksInMemory = 32
)

// List is a list of rows of text, which moves to a temporary file as it grows. Rows may have secrets, so the
// file is encrypted with a key that only this process has. If no file can be written, the rows stay in memory.
//
// The zero value is empty. After the last Add, a List may be read concurrently. Its file goes away with it.
type List struct {
	rows   int
	blocks []block

	file   *os.File
	box    *seal.Box
	size   int64 // of the file
	noFile bool  // writing has failed

	mu    sync.Mutex
	first int        // the index of the first of open
	open  [][]string // the rows of the block that was read last
}

// block is consecutive rows. Each is the number of its cells, followed by the length and the text of each.
type block struct {
	first        int    // the index of its first row
	data         []byte // nil if the block is in the file
	offset, size int64
}

// Len returns the number of rows.
func (l *List) Len() int { return l.rows }

// Add appends a row.
func (l *List) Add(row []string) {
	if n := len(l.blocks); n == 0 || len(l.blocks[n-1].data) >= blockSize {
		if n > blocksInMemory && !l.noFile {
			l.noFile = l.moveToFile(&l.blocks[n-1]) != nil
		}
		l.blocks = append(l.blocks, block{first: l.rows})
	}
	b := &l.blocks[len(l.blocks)-1]
	b.data = binary.AppendUvarint(b.data, uint64(len(row)))
	for _, cell := range row {
		b.data = append(binary.AppendUvarint(b.data, uint64(len(cell))), cell...)
	}
	l.rows++
}

func (l *List) moveToFile(b *block) error {
	if l.file == nil {
		key, err := seal.NewKey()
		if err != nil {
			return err
		}
		if l.box, err = seal.NewBox(key); err != nil {
			return err
		}
		if l.file, err = File(); err != nil {
			return err
		}
	}
	sealed, err := l.box.Seal(b.data, nil)
	if err != nil {
		return err
	}
	if _, err := l.file.WriteAt(sealed, l.size); err != nil {
		return err
	}
	b.data, b.offset, b.size = nil, l.size, int64(len(sealed))
	l.size += b.size
	return nil
}

// At returns a row, which the caller must not change. Reading rows in order is quick.
//
// The file takes the place of memory, so At panics if the disk does not return what was written. No caller
// can then mistake a part of the list for all of it.
func (l *List) At(index int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index < l.first || index >= l.first+len(l.open) {
		b := l.blocks[sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].first > index })-1]
		data, err := l.read(b)
		if err != nil {
			panic(fmt.Errorf("a temporary file is damaged, so set TMPDIR to another disk: %w", err))
		}
		l.first, l.open = b.first, rowsOf(data)
	}
	return l.open[index-l.first]
}

func (l *List) read(b block) ([]byte, error) {
	if b.data != nil {
		return b.data, nil
	}
	sealed := make([]byte, b.size)
	if _, err := l.file.ReadAt(sealed, b.offset); err != nil {
		return nil, err
	}
	return l.box.Open(sealed, nil)
}

func rowsOf(data []byte) (rows [][]string) {
	text, at := string(data), 0
	number := func() int {
		n, size := binary.Uvarint(data[at:])
		at += size
		return int(n)
	}
	for at < len(data) {
		row := make([]string, number())
		for i := range row {
			length := number()
			row[i], at = text[at:at+length], at+length
		}
		rows = append(rows, row)
	}
	return rows
}
