package spool

import (
	"bytes"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestAListReturnsItsRowsWithAndWithoutAFile(t *testing.T) {
	for dir, wantsFile := range map[string]bool{t.TempDir(): true, filepath.Join(t.TempDir(), "missing"): false} {
		t.Setenv("TMPDIR", dir)
		r, l, rows := rand.New(rand.NewPCG(1, 2)), new(List), make([][]string, 2000)
		for i := range rows {
			for range r.IntN(4) {
				rows[i] = append(rows[i], strings.Repeat("secret\x00", r.IntN(1<<r.IntN(14))))
			}
			l.Add(rows[i])
		}
		for _, i := range r.Perm(len(rows)) {
			if !slices.Equal(l.At(i), rows[i]) {
				t.Fatalf("row %d has changed", i)
			}
		}
		if stored, _ := io.ReadAll(l.file); wantsFile != (len(stored) > 0) || bytes.Contains(stored, []byte("secret")) {
			t.Errorf("%s: the file has %.50q", dir, stored)
		}
	}
}
