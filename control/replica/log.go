package replica

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// logSink forwards Raft's logs to slog. Raft logs an unreachable peer as an error; here
// that is a warning, because errors that matter are reported by Node.fail.
type logSink struct{ slog *slog.Logger }

// newHCLogger returns the kind of logger that Raft needs. It writes only to l.
func newHCLogger(l *slog.Logger) hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	logger.RegisterSink(logSink{l.With("part", "raft")})
	return logger
}

func slogLevel(level hclog.Level) slog.Level {
	switch level {
	case hclog.Warn, hclog.Error:
		return slog.LevelWarn
	case hclog.Info:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

// Accept implements hclog.SinkAdapter.
func (l logSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	ctx, to := context.Background(), slogLevel(level)
	if !l.slog.Enabled(ctx, to) {
		return
	}
	plain := make([]any, len(args))
	for i, arg := range args {
		switch arg := arg.(type) {
		case hclog.Format:
			if format, ok := arg[0].(string); ok {
				plain[i] = fmt.Sprintf(format, arg[1:]...)
			}
		case error, fmt.Stringer, string, int, int64, uint64, bool:
			plain[i] = arg
		default:
			plain[i] = fmt.Sprintf("%+v", arg) // Raft's structs would become deeply nested JSON
		}
		if i%2 == 0 && plain[i] == slog.TimeKey {
			plain[i] = "duration" // a second field "time" would replace the line's own
		}
	}
	l.slog.Log(ctx, to, msg, plain...)
}
