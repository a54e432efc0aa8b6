package tasks

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task/hint"
	"ecs/internal/text"
	"ecs/proto/api"
)

const (
	// `tasks show` prints at most this much of the stderr of each failed attempt.
	endBytes = 1 << 10
	endLines = 5
	// endsWithin is how long `tasks show` waits for the agents or the object store that have these lines.
	endsWithin = 3 * time.Second
)

// stderrEnd has the last bytes that a failed attempt has written to stderr, or the reason why they cannot be read.
type stderrEnd struct {
	attempt int
	data    []byte
	err     error
}

// endsOfStderr fetches the end of stderr for each attempt that has failed and has written to it.
func endsOfStderr(ctx context.Context, client *api.Client, t *api.Task) []stderrEnd {
	var failed []*api.Task
	for _, a := range t.Attempts {
		ended, err := t.OfAttempt(a.Number)
		succeeded := a.ExitCode != nil && *a.ExitCode == 0
		if err == nil && !succeeded && ended.Stderr != nil && ended.Stderr.Bytes > 0 {
			failed = append(failed, ended)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, endsWithin)
	defer cancel()
	ends := make([]stderrEnd, len(failed))
	var fetches sync.WaitGroup
	for i, ended := range failed {
		fetches.Go(func() {
			ends[i].attempt = ended.LastAttempt()
			ends[i].data, ends[i].err = endOfStderr(ctx, client, ended)
		})
	}
	fetches.Wait()
	return ends
}

func endOfStderr(ctx context.Context, client *api.Client, t *api.Task) ([]byte, error) {
	if tail, err := t.Stderr.TailContent(); err != nil || len(tail) > 0 {
		return tail[max(0, len(tail)-endBytes):], err
	}
	var end bytes.Buffer
	// The shorter patience ends the call with the cluster's reason, before the context ends it without one.
	o := api.DownloadOptions{Offset: max(0, t.Stderr.Kept-endBytes), Patience: endsWithin / 2, Partial: true}
	err := client.Download(ctx, &end, t, api.Stderr, o)
	return end.Bytes(), err
}

// showAttempts prints the table of a task's attempts, and the last lines of those that have failed.
func showAttempts(w io.Writer, t *api.Task, ends []stderrEnd) error {
	if len(t.Attempts) == 0 {
		return nil
	}
	fmt.Fprintln(w, "\nAttempts:")
	if err := attemptTable(t.Attempts).Print(w); err != nil {
		return err
	}
	for _, end := range ends {
		if end.err != nil {
			fmt.Fprintf(w, "\nThe stderr of attempt %d cannot be read: %s\n", end.attempt, cli.Cell(end.err.Error()))
			continue
		}
		fmt.Fprintf(w, "\nEnd of the stderr of attempt %d (`ecsctl logs --attempt %[1]d %s` prints all output):\n", end.attempt, t.ID)
		for _, line := range lastLinesOf(end.data) {
			fmt.Fprintln(w, "  "+cli.Cell(line))
		}
	}
	return nil
}

// lastLinesOf returns the last lines of output that may begin in the middle of a character. A carriage return also ends a
// line, because progress bars use it that way.
func lastLinesOf(output []byte) []string {
	from, _ := text.Whole(output)
	lines := strings.FieldsFunc(string(output[from:]), func(r rune) bool { return r == '\n' || r == '\r' })
	return lines[max(0, len(lines)-endLines):]
}

func attemptTable(attempts []api.Attempt) *cli.Table {
	t := cli.NewTable("NUMBER", "NODE", "ZONE", "OUTCOME", "EXIT", "PLACED", "STARTED", "ENDED", "REASON")
	for _, a := range attempts {
		if a.Saved {
			a.Outcome = "saved"
		}
		if a.PassedOn && a.Outcome == api.OutcomeCancelled {
			a.Outcome = "returned"
		}
		t.Add(strconv.Itoa(a.Number), a.Node, a.Zone, cmp.Or(a.Outcome, "live"), codeText(a.ExitCode),
			clockTime(a.Placed, time.Time{}), clockTime(a.Started, a.Placed), clockTime(a.Ended, a.Placed), hint.WithoutFields(a.Reason))
	}
	return t
}

// clockTime formats a time in the local zone. It leaves out the date and the zone if they are those of the time before it.
func clockTime(t, before time.Time) string {
	const dayAndZone = "2006-01-02 MST"
	switch t = t.Local(); {
	case t.IsZero():
		return ""
	case t.Format(dayAndZone) == before.Local().Format(dayAndZone):
		return t.Format(time.TimeOnly)
	}
	return t.Format(time.DateTime + " MST")
}
