package dashboard

import (
	"bytes"
	"context"
	"slices"
	"strconv"

	"ecs/proto/api"
)

const (
	// quotedAttempts is for how many earlier attempts a task's page fetches a line of output.
	quotedAttempts = 10
	// quotedBytes is how much of the end of a stream is searched for that line.
	quotedBytes = 4 << 10
)

// earlierAttempt is an attempt that has output, and after which the task was queued again.
type earlierAttempt struct {
	api.Attempt
	Quote string // the line that seems to say why it has failed; empty if that is not known
}

// shownAttempt returns the task with the output of the attempt that the request names, or with its own output.
func shownAttempt(t *request, task *api.Task) (*api.Task, error) {
	text := t.r.URL.Query().Get("attempt")
	if text == "" {
		return task, nil
	}
	number, err := strconv.Atoi(text)
	if err != nil {
		return nil, notFound("the task has no such attempt")
	}
	return task.OfAttempt(number)
}

// readEarlierAttempts returns the earlier attempts that have output, the newest first.
func readEarlierAttempts(ctx context.Context, t *request, task *api.Task) (earlier []earlierAttempt) {
	for _, a := range slices.Backward(task.Attempts) {
		if a.Stdout == nil || a.Stdout.Bytes+a.Stderr.Bytes == 0 || len(earlier) == quotedAttempts {
			continue
		}
		var stdout []byte
		stderr := newStreamReader(t, api.Stderr, a.Stderr).end(ctx)
		if a.Stderr.Bytes == 0 {
			stdout = newStreamReader(t, api.Stdout, a.Stdout).end(ctx)
		}
		earlier = append(earlier, earlierAttempt{Attempt: a, Quote: errorLineIn(stdout, stderr)})
	}
	return earlier
}

// end returns the last bytes of a finished stream, or nil if they cannot be read.
func (s streamReader) end(ctx context.Context) []byte {
	if tail, _ := s.tail(); s.stored.Truncated {
		return tail
	}
	var end bytes.Buffer
	if err := s.copy(ctx, &end, max(0, s.stored.Kept-quotedBytes), s.stored.Kept); err != nil {
		return nil // the page of that attempt's output says why
	}
	return end.Bytes()
}

// attemptParameter returns what a query needs in addition to name an earlier attempt. For the number 0 it returns "".
func attemptParameter(number int) string {
	if number == 0 {
		return ""
	}
	return "&attempt=" + strconv.Itoa(number)
}
