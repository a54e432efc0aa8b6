package tasks

import (
	"fmt"
	"net/http"
	"strings"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/task"
	"ecs/proto/api"
)

// howToAcceptPart is the remedy in each refusal of truncated output.
const howToAcceptPart = "To get that part, send the header '" + api.HeaderPartial + ": true'"

// etagOf returns the entity tag of the kept part of a stream.
func etagOf(st *task.Stream) string { return `"` + codec.HashOf(st) + `"` }

// refuseTruncated refuses a request whose response would end where a finished stream was cut, because the caller would
// take that for the end of the output. The same holds for the files of a sandbox whose rollback no call has reported.
func refuseTruncated(r *route.Request, t *task.Task, name string) error {
	st := t.Result.Stream(name)
	wasCutOff := name == api.OutputsTar && t.Rollback.Untold()
	if !st.Truncated && !wasCutOff || r.AcceptsPartial() || r.Method == http.MethodHead || asksForKeptRange(r, st) {
		return nil
	}
	what := fmt.Sprintf("the program wrote %d bytes to %s, and only the first %d are kept (max_output)",
		st.Bytes, name, st.Kept)
	if wasCutOff {
		what = "the archive may have only a part of the results: " + t.Rollback.Explain()
	} else if name == api.OutputsTar {
		what = "some files did not fit into the archive (max_outputs), which has only the others"
	}
	return &api.Problem{Code: api.CodeOutputTruncated, Task: string(t.ID), Detail: what + ". " + howToAcceptPart}
}

// asksForKeptRange reports whether a request names the part that it wants, and that part is kept.
func asksForKeptRange(r *route.Request, st *task.Stream) bool {
	text := r.Header.Get("Range")
	condition := r.Header.Get("If-Range")
	if text != "" && condition != "" {
		// The caller has the hash from the task's record, which also says that the stream is truncated, or from a response
		// that it has accepted. The downloads of all released clients rely on this.
		return condition == etagOf(st)
	}
	if strings.Contains(text, "=-") { // the last bytes are those that are missing
		return false
	}
	// With one more byte, a range that is open or too long reaches beyond what is kept.
	from, n, isRange, _ := parseRange(text, st.Kept+1)
	return isRange && from+n <= st.Kept
}

// refuseTruncatedSoFar refuses the output of a running attempt whose node has kept only a part of the written bytes.
func refuseTruncatedSoFar(r *route.Request, t *task.Task, name string, written int64) error {
	// ecsctl 1.5.0 reads what a terminal has shown before it attaches, only to skip it, and does not send the header.
	skipsTerminal := t.Spec.TTY && route.IsOwnClient(r.Request)
	if r.AcceptsPartial() || skipsTerminal {
		return nil
	}
	what := fmt.Sprintf("the program has written %d bytes to %s, and its node keeps only the first ones", written, name)
	return &api.Problem{Code: api.CodeOutputTruncated, Task: string(t.ID), Detail: what + ". " + howToAcceptPart}
}
