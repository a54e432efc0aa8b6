package disk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// Usage returns the bytes that the files below dir take, without other file systems that are mounted there.
func Usage(dir string) (bytes int64, err error) {
	if _, err := os.Stat(dir); err != nil {
		return 0, err
	}
	// du fails if a file vanishes meanwhile, but it still prints the sum.
	out, failed := exec.Command("du", "--summarize", "--one-file-system", "--block-size=1", dir).Output()
	if _, err := fmt.Sscan(string(out), &bytes); err != nil {
		return 0, fmt.Errorf("du %s: %w", dir, errors.Join(failed, err))
	}
	return bytes, nil
}
