package daemon

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"time"

	"ecs/internal/telemetry"
)

// LogFiles are the settings of a log that is written to files.
type LogFiles struct {
	Path  string
	name  string // of the setting for the path; the others begin with it
	size  Bytes
	files int
	age   time.Duration
}

// usualLog are the default limits of a daemon's log.
func usualLog() telemetry.Keep {
	return telemetry.Keep{Bytes: 256 << 20, Files: 8, Age: 90 * 24 * time.Hour}
}

// Define declares the settings, whose names begin with name. path is the default file, and usual
// are the defaults of the limits.
func (l *LogFiles) Define(fs *flag.FlagSet, name, path, about string, usual telemetry.Keep) {
	*l = LogFiles{name: name, size: Bytes(usual.Bytes)}
	fs.StringVar(&l.Path, name, path, about)
	fs.Var(&l.size, name+"-size", "maximum `SIZE` of all its files; the oldest is removed first; 0: no limit")
	fs.IntVar(&l.files, name+"-files", usual.Files, "maximum number `N` of its files, each with an equal part of the size; 0: no limit")
	fs.DurationVar(&l.age, name+"-age", usual.Age, "`DURATION` after which its records are removed; 0: never")
}

// Check returns the faults of the settings.
func (l *LogFiles) Check() error {
	var faults []error
	if l.size != 0 && l.size < 1<<20 {
		faults = append(faults, fmt.Errorf("--%s-size %s: want 1MiB or more, or 0", l.name, l.size.String()))
	}
	if l.files < 0 || l.files == 1 {
		faults = append(faults, fmt.Errorf("--%s-files %d: want 2 or more, or 0", l.name, l.files))
	}
	if l.age != 0 && l.age < time.Hour {
		faults = append(faults, fmt.Errorf("--%s-age %s: want 1h or more, or 0", l.name, l.age))
	}
	return errors.Join(faults...)
}

// Keep returns the limits.
func (l *LogFiles) Keep() telemetry.Keep {
	return telemetry.Keep{Bytes: int64(l.size), Files: l.files, Age: l.age}
}

// open returns the writer for log messages. That is the parameter otherwise if no file is configured.
func (l *LogFiles) open(otherwise io.Writer) (to io.Writer, end func(), err error) {
	if l.Path == "" {
		return otherwise, func() {}, nil
	}
	file, err := telemetry.OpenLogFile(l.Path, l.Keep(), telemetry.NewLogger(otherwise, slog.LevelInfo))
	if err != nil {
		return nil, nil, fmt.Errorf("open the log: %w", err)
	}
	return file, func() { _ = file.Close() }, nil // there is no buffered data to lose
}
