package spool

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"runtime"
)

// File returns a file that the system removes when it is closed, also if the process is killed.
func File() (*os.File, error) {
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
