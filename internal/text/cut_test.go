package text

import (
	"testing"
	"unicode/utf8"
)

func FuzzWhole(f *testing.F) {
	f.Add([]byte("aä語😀😀語äa"))
	f.Add([]byte("\x80\x80\x80\x80\xff\xe8\xaa"))
	f.Fuzz(func(t *testing.T, all []byte) {
		for end := range min(len(all), 40) + 1 {
			for start := range end + 1 {
				piece := all[start:end]
				from, to := Whole(piece)
				if !utf8.Valid(piece[from:to]) && (utf8.Valid(all) || to-from != len(piece)) ||
					utf8.Valid(piece) && to-from != len(piece) || max(from, len(piece)-to) >= utf8.UTFMax {
					t.Fatalf("%q: got %d to %d", piece, from, to)
				}
			}
		}
	})
}
