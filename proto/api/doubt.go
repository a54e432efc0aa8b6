package api

import (
	"errors"
	"net/http"
	"time"
)

// doubt remembers since when a call may have had an effect without an answer. It is shared by all tries of the call.
// A nil doubt does nothing.
type doubt struct{ since time.Time }

// note records the result of a try. A success counts too, because its body may still break off. So does an error
// with a Location header, which the service sets once the command has started.
func (d *doubt) note(began time.Time, resp *http.Response, err error) {
	if d == nil || !d.since.IsZero() {
		return
	}
	started := err == nil || resp != nil && resp.Header.Get("Location") != ""
	if started || uncertain(err) && !errors.Is(err, &Problem{Code: CodeNotReady}) {
		d.since = began
	}
}

// tell sets HeaderRepeatedAfter if an earlier try may have had an effect.
func (d *doubt) tell(header http.Header) {
	if d != nil && !d.since.IsZero() {
		// The monotonic clock stands still while a laptop sleeps, and the wall clock can be set back.
		elapsed := max(time.Since(d.since), time.Since(d.since.Round(0)))
		header.Set(HeaderRepeatedAfter, elapsed.Round(time.Millisecond).String())
	}
}
