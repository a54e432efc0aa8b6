package table

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
)

// whole is a table with its rows.
type whole struct {
	Table
	Rows []Row
}

func readInPieces(file io.Reader, o Options, size int) (*whole, error) {
	defer func(usual int) { pieceSize = usual }(pieceSize)
	pieceSize = size
	var rows []Row
	t, err := Scan(file, o, func(_ []string, row Row) error { rows = append(rows, row); return nil })
	if err != nil {
		return nil, err
	}
	t.take = nil
	return &whole{*t, rows}, nil
}

// Read reads a file at once and line by line, so that every test also checks that this makes no difference.
func Read(file []byte, o Options) (*whole, error) {
	t, err := readInPieces(bytes.NewReader(file), o, len(file))
	again, errAgain := readInPieces(iotest.OneByteReader(bytes.NewReader(file)), o, 0)
	if !reflect.DeepEqual(t, again) {
		panic(fmt.Sprintf("%q at once: %+v, %v; line by line: %+v, %v", file, t, err, again, errAgain))
	}
	return t, err
}

func TestAFileThatBreaksOffIsNoTable(t *testing.T) {
	file := io.MultiReader(strings.NewReader("a\n"+strings.Repeat("1\n", 50)), iotest.ErrReader(io.ErrClosedPipe))
	if got, err := readInPieces(file, wanting("a"), 10); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRowsThatWereReadTakeNoMemory(t *testing.T) {
	const rows = 10_000
	inUse := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	cell := `"` + strings.Repeat("x", 500) + `"`
	for header, row := range map[string]string{"a,b\n": cell + ",2\n", "\n": `{"a":` + cell + "}\n"} {
		file := strings.NewReader(header + strings.Repeat(row, rows))
		before := inUse()
		_, err := Scan(file, Options{Wanted: []string{"a"}, MaxRows: rows}, func(_ []string, r Row) error {
			if r.Line == rows && inUse()-before > 1<<20 {
				t.Errorf("%.9s: the table takes %d bytes", row, inUse()-before)
			}
			return nil
		})
		if runtime.KeepAlive(file); err != nil {
			t.Fatal(err)
		}
	}
}
