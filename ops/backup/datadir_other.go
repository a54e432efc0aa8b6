//go:build !linux

package backup

import (
	"errors"
	"io"
	"log/slog"
)

// The data directory of a control node exists only on Linux.

func becomeOwner(string) error { return errors.ErrUnsupported }

func recoverLog(_, _ string, _ *slog.Logger) ([]string, error) { return nil, errors.ErrUnsupported }

func restoreLog(_, _, _ string, _ io.Reader, _ uint64, _ *slog.Logger) ([]string, error) {
	return nil, errors.ErrUnsupported
}
