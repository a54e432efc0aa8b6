package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"ecs/internal/telemetry"
)

// logsDir is the directory that the control node's systemd unit and its container image provide for logs.
const logsDir, auditName = "/var/log/ecs", "audit.log"

// defaultAuditPath returns the default of the setting audit_log. systemd and the image announce their directory in a
// variable. Any other control node has no place for the log until its operator names one.
func defaultAuditPath() string {
	if !slices.Contains(filepath.SplitList(os.Getenv("LOGS_DIRECTORY")), logsDir) {
		return ""
	}
	return filepath.Join(logsDir, auditName)
}

// auditFile moves a node's audit log to the file that the settings name.
type auditFile struct {
	log   *telemetry.Audit
	path  string
	keep  telemetry.Keep
	local string // the path in the node's own settings
}

func (a *auditFile) use(path string, keep telemetry.Keep, faults *slog.Logger) error {
	if path == a.path && (keep == a.keep || path == "") {
		return nil
	}
	if path != a.local {
		if err := checkAuditPath(path); err != nil {
			return err
		}
	}
	if err := a.log.Use(path, keep, faults); err != nil {
		return err
	}
	a.path, a.keep = path, keep
	return nil
}

// checkAuditPath refuses a path at which this node can't write an audit log, or has some other file. An
// admin names the path without seeing the machines, and the log would damage that file.
func checkAuditPath(path string) error {
	if path == "" {
		return nil
	}
	if err := canHoldLog(path); err != nil {
		return fmt.Errorf("audit_log: %w; choose a file such as /var/log/ecs/audit.log", err)
	}
	return nil
}

func canHoldLog(path string) error {
	if !filepath.IsAbs(path) {
		return fmt.Errorf("%s is not an absolute path", path)
	}
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		probe, err := os.CreateTemp(filepath.Dir(path), ".ecs-probe-")
		if err != nil {
			return fmt.Errorf("no file can be created in %s: %w", filepath.Dir(path), errors.Unwrap(err))
		}
		return errors.Join(probe.Close(), os.Remove(probe.Name()))
	}
	if err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	record := []byte(`{"time":`)
	start, err := io.ReadAll(io.LimitReader(f, int64(len(record))))
	if err == nil && !bytes.HasPrefix(record, start) {
		return fmt.Errorf("%s exists and is not a log", path)
	}
	return err
}
