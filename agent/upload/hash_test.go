package upload

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTriesThatBreakOffDoNotChangeTheHash(t *testing.T) {
	source, data := rand.NewChaCha8([32]byte{1}), make([]byte, 100)
	source.Read(data)
	random := rand.New(source)
	for range 200 {
		h, ends := &hashOnce{sum: sha256.New()}, []int{random.IntN(101), random.IntN(101), random.IntN(101), 100}
		for _, end := range ends {
			h.rewind()
			for piece := range slices.Chunk(data[:end], 1+random.IntN(30)) {
				h.Write(piece)
			}
		}
		if [32]byte(h.sum.Sum(nil)) != sha256.Sum256(data) {
			t.Fatalf("the hash is wrong after tries of %v bytes", ends)
		}
	}
}
