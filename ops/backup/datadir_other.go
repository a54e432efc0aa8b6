//go:build !linux

package backup

import (
	"errors"
	"io"
	"log/slog"

	"ecs/control/state"
)

// The data directory of a control node exists only on Linux.

// RaftAddress is not supported on this system.
func RaftAddress(string) (string, error) { return "", errors.ErrUnsupported }

func becomeOwner(string) error { return errors.ErrUnsupported }

func readLog(string, *slog.Logger) (*state.Store, error) { return nil, errors.ErrUnsupported }

func recoverLog(_, _ string, _ *state.Snapshot, _ *slog.Logger) ([]string, error) {
	return nil, errors.ErrUnsupported
}

func restoreLog(string, Identity, string, io.Reader, uint64, *slog.Logger) ([]string, error) {
	return nil, errors.ErrUnsupported
}

func asOwner(string, func() error) error { return errors.ErrUnsupported }

func hasState(string) (bool, error) { return false, errors.ErrUnsupported }

func restoreAwaiting(_, _, _ string, _ io.Reader, _ uint64, _ func(string)) (string, error) {
	return "", errors.ErrUnsupported
}
