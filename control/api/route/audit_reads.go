package route

import (
	"log/slog"
	"net/http"
	"strings"
	"time"

	"ecs/control/limit"
)

// repeatedReadEvery is how often a read is recorded again. A live page of the dashboard repeats its reads every few
// seconds, and would otherwise push other records out of the log.
const repeatedReadEvery = 10 * time.Minute

// Read records that the caller reads something of another owner, and does nothing for the caller's own. Call it before
// the response begins. kind is "task", "batch" or "schedule", and id is empty if the read concerns no single one.
//
// A record is left out only if the same key has just read the same thing in the same way from the same address. Many
// other reads therefore cannot hide one. At worst they make this node forget an earlier read, and record it again.
func (a *Auditor) Read(r *Request, owner, kind, id string) {
	if owner == r.Caller.Owner || r.Method == http.MethodDelete || !a.Stream.On() {
		return
	}
	read := strings.Join([]string{r.Caller.Key, r.host(), r.Method, r.Action, owner, kind, id}, "\x00")
	once := limit.Bound{Rate: 1 / repeatedReadEvery.Seconds(), Burst: 1}
	if _, err := a.Reads.Take(read, once, [2]string{}, time.Now()); err != nil {
		return
	}
	attrs := append(requestDetails(r), slog.String("owner", owner))
	if id != "" {
		attrs = append(attrs, slog.String(kind, id))
	}
	a.Stream.Note(r.Context(), "read", attrs...)
}
