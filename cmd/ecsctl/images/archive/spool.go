package archive

import (
	"io"
	"os"
	"sync"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// Spool keeps single layers in temporary files. It is safe for concurrent use.
type Spool struct {
	Dir string // as for Copy

	mu    sync.Mutex
	files []*os.File
}

// Add copies a layer, which may be compressed, and computes its digest. The layer can be read until Close.
func (s *Spool) Add(from io.Reader) (Layer, error) {
	file, err := temporaryFile(s.Dir)
	if err != nil {
		return Layer{}, noCopy(err)
	}
	s.mu.Lock()
	s.files = append(s.files, file)
	s.mu.Unlock()
	to := &copyWriter{to: file}
	digest, err := digestOf(io.TeeReader(from, to))
	if err != nil {
		return Layer{}, err
	}
	_, err = io.Copy(to, from)
	return Layer{digest, io.NewSectionReader(file, 0, to.bytes)}, err
}

// Close removes the temporary files.
func (s *Spool) Close() {
	s.mu.Lock()
	files := s.files
	s.files = nil
	s.mu.Unlock()
	for _, file := range files {
		_ = file.Close() // its content is no longer needed
	}
}

func digestOf(layer io.Reader) (string, error) {
	plain, err := decompress(layer)
	if err != nil {
		return "", err
	}
	defer plain.Close()
	digest, _, err := v1.SHA256(plain)
	return digest.String(), err
}
