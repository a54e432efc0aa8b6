package daemon

import (
	"bytes"
	"io"
	stdlog "log"
	"log/slog"

	"ecs/internal/telemetry"
)

// directLibraries sets the output of the standard log, to which net/http writes, for example about
// failed handshakes of clients.
func directLibraries(stderr io.Writer) {
	to := stdlog.Writer()
	if journal := telemetry.Journal(stderr, slog.LevelWarn); journal != stderr {
		to = journal
	}
	stdlog.SetOutput(withoutUnsolicited{to})
}

// withoutUnsolicited drops the line in which net/http quotes what a server has sent without a request.
// That server may be the receiver of a webhook, whose text must not get into the log. No setting of
// http.Transport prevents the line, because a server can also send before the first request.
type withoutUnsolicited struct{ to io.Writer }

// Write implements io.Writer. The standard log calls it once for each line.
func (w withoutUnsolicited) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("Unsolicited response received")) {
		return len(line), nil
	}
	return w.to.Write(line)
}
