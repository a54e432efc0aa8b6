package container

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"ecs/internal/atomicfile"
)

var errNoStateDir = errors.New("no state directory is set for containers")

// program is one of our programs that run in containers. It is copied into the state directory, so
// that the directories of containers can link to it. A copy is never changed, because containers run it.
type program struct {
	root, source string
	prefix       string // of the names of its copies; a hash of the content follows
	mode         fs.FileMode
	role         string // for messages

	mu        sync.Mutex
	installed string      // path of the current copy, or empty
	copied    fs.FileInfo // the file it was copied from
	written   fs.FileInfo // the copy, when it was known to be whole
}

// install returns the path of a current copy.
func (p *program) install() (string, error) {
	if p.root == "" {
		return "", errNoStateDir
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	info, err := os.Stat(p.source)
	if err != nil {
		return "", fmt.Errorf("find %s: %w", p.role, err)
	}
	if now, gone := os.Stat(p.installed); gone == nil && unchanged(info, p.copied) && unchanged(now, p.written) {
		return p.installed, nil
	}
	path, err := p.copy()
	if err == nil {
		p.written, err = os.Stat(path)
	}
	if err != nil {
		return "", fmt.Errorf("install %s: %w", p.role, err)
	}
	p.installed, p.copied = path, info
	return path, nil
}

func unchanged(now, before fs.FileInfo) bool {
	return os.SameFile(now, before) && now.ModTime().Equal(before.ModTime()) && now.Size() == before.Size() && now.Mode() == before.Mode()
}

func (p *program) copy() (string, error) {
	text, err := os.ReadFile(p.source)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(p.root, 0o700); err != nil {
		return "", err
	}
	sum := sha256.Sum256(text)
	path := filepath.Join(p.root, p.prefix+hex.EncodeToString(sum[:8]))
	if found, _ := os.ReadFile(path); !bytes.Equal(found, text) { // it is missing, or damaged as after a loss of power
		err = atomicfile.Write(path, text, p.mode)
	} else {
		err = os.Chmod(path, p.mode)
	}
	if err != nil {
		return "", err
	}
	return path, p.removeOthers(path)
}

// removeOthers removes the copies of earlier versions. Running containers keep their link.
func (p *program) removeOthers(current string) error {
	all, err := filepath.Glob(filepath.Join(p.root, p.prefix+"*"))
	for _, path := range all {
		if path != current {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}
