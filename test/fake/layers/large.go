package layers

import (
	"archive/tar"
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"

	"github.com/klauspost/compress/gzip"
)

// Read returns the layer of a tar file. Only its compressed bytes are held in memory.
func Read(archive string) (Layer, error) {
	f, err := os.Open(archive)
	if err != nil {
		return Layer{}, err
	}
	defer f.Close()
	layer := pack(gzip.DefaultCompression, func(w io.Writer) { _, err = io.Copy(w, f) })
	return layer, err
}

// Generated returns a layer whose directory dir has so many MiB, and which compresses by the given factor. One file has
// half of the bytes, and the others have 1 MiB each. The last one is dir/sums, for `md5sum -c`. The content depends on dir.
func Generated(dir string, mib, factor int) Layer {
	random, block := rand.NewChaCha8(sha256.Sum256([]byte(dir))), make([]byte, 1<<20)
	return pack(gzip.BestSpeed, func(plain io.Writer) {
		var sums []byte
		w := tar.NewWriter(plain)
		_ = w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755}) // nothing fails in memory
		for left, blocks := mib, (mib+1)/2; left > 0; left, blocks = left-blocks, 1 {
			name, sum := fmt.Sprint(dir, "/", left), md5.New()
			_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(blocks) << 20})
			for range blocks {
				_, _ = random.Read(block[:len(block)/factor])
				_, _ = io.MultiWriter(w, sum).Write(block)
			}
			sums = fmt.Appendf(sums, "%x  /%s\n", sum.Sum(nil), name)
		}
		_ = w.WriteHeader(&tar.Header{Name: dir + "/sums", Mode: 0o644, Size: int64(len(sums))})
		_, _ = w.Write(sums)
		_ = w.Close()
	})
}

func pack(level int, write func(plain io.Writer)) Layer {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, level) // the levels are valid
	sum := sha256.New()
	write(io.MultiWriter(w, sum))
	_ = w.Close()
	return Layer{Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil)), Gzip: packed.Bytes()}
}
