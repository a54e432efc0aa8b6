package telemetry

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"
)

// Audit writes an audit log, separate from the process log: one JSON object per line,
// written immediately. Its methods are safe for concurrent use and do nothing on nil.
type Audit struct {
	attrs []slog.Attr // of every record

	mu   sync.RWMutex // held for reading during a write, so that no record goes to a closed file
	log  *slog.Logger // nil: nothing is recorded
	file *LogFile
}

// OpenAudit returns an Audit after a call of Use.
func OpenAudit(path string, keep Keep, faults *slog.Logger, attrs ...slog.Attr) (*Audit, error) {
	a := &Audit{attrs: attrs}
	if err := a.Use(path, keep, faults); err != nil {
		return nil, err
	}
	return a, nil
}

// Use appends further records to the LogFile at path, or drops them if path is empty. Failures to
// write are logged to faults. After an error the previous file stays in use.
func (a *Audit) Use(path string, keep Keep, faults *slog.Logger) (err error) {
	if a == nil {
		return nil
	}
	var file *LogFile
	var log *slog.Logger
	if path != "" {
		setAside(path, keep, faults)
		if file, err = OpenLogFile(path, keep, faults); err != nil {
			return fmt.Errorf("open the audit log: %w", err)
		}
		log = NewLogger(file, slog.LevelInfo, a.attrs...)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.file != nil {
		_ = a.file.Close() // there is no buffered data to lose
	}
	a.file, a.log = file, log
	return nil
}

// On reports whether records are written, so that callers need not prepare them otherwise.
func (a *Audit) On() bool {
	if a == nil {
		return false
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.log != nil
}

// setAside renames a file of more than half the limit, which only an earlier version without
// limits can have written. As a part of the log it would soon be removed, with recent records.
// It belongs to the operator then.
func setAside(path string, keep Keep, log *slog.Logger) {
	info, err := os.Stat(path)
	if err != nil || keep.Bytes == 0 || info.Size() <= keep.Bytes/2 {
		return
	}
	to := path + ".unlimited-" + time.Now().UTC().Format(partTime)
	if err := os.Rename(path, to); err != nil {
		log.Error("can't set the large audit log aside", "path", path, "err", err)
		return
	}
	log.Warn("the audit log was larger than its limit allows and is kept under another name: remove it when you no longer need it", "path", to)
}

// NewAudit returns an audit log that is written to w.
func NewAudit(w io.Writer, attrs ...slog.Attr) *Audit {
	return &Audit{log: NewLogger(w, slog.LevelInfo, attrs...)}
}

// Note writes a record. The correlation id comes from ctx.
func (a *Audit) Note(ctx context.Context, what string, attrs ...slog.Attr) {
	if a == nil {
		return
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	if a.log != nil {
		a.log.LogAttrs(ctx, slog.LevelInfo, what, attrs...)
	}
}

// Close closes the file.
func (a *Audit) Close() error {
	if a == nil {
		return nil
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	if a.file == nil {
		return nil
	}
	return a.file.Close()
}
