package api

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"ecs/internal/task"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// fetchTimeout limits how long an answer waits for output that is stored on an agent.
const fetchTimeout = 30 * time.Second

// withStoredOutput adds the first bytes of the output, which are in the replicated state.
func withStoredOutput(v api.Task, t *task.Task) api.Task {
	if t.Result != nil && v.Stdout != nil {
		v.Stdout.Encoding, v.Stdout.Data = encode(beginning(&t.Result.Stdout, api.MaxInline))
		v.Stderr.Encoding, v.Stderr.Data = encode(beginning(&t.Result.Stderr, api.MaxInline))
		addTails(&v, t)
		v.Hint = hintFor(&v, endOf(&t.Result.Stderr, t.Result.Stderr.Head))
	}
	return v
}

// answer sends a finished task with up to maxInline bytes of each stream and the times of
// its steps. own is nil if the task was not submitted by this request.
func (h *Handler) answer(w http.ResponseWriter, r *http.Request, t *task.Task, maxInline int64, own *nodeTimes) error {
	if own != nil {
		own.finished = h.cfg.Now()
	}
	maxInline = min(maxInline, h.budget.total/2)
	need := missing(&t.Result.Stdout, maxInline) + missing(&t.Result.Stderr, maxInline)
	if !h.budget.reserve(need) {
		return h.budget.refusal(t.Owner, "read the output from /v2/tasks/"+string(t.ID)+"/output")
	}
	defer h.budget.release(need)

	v := h.render(t)
	stdout, stderr, err := h.inline(r.Context(), t, maxInline, &v)
	if err != nil {
		return err
	}
	if maxInline > 0 {
		addTails(&v, t)
	}
	v.Hint = hintFor(&v, endOf(&t.Result.Stderr, longer(stderr, t.Result.Stderr.Head)))
	if own != nil {
		own.answered = h.cfg.Now()
	}
	times, overhead := stepTimes(t, own)
	if own != nil {
		h.stats.answered(t.Result.Outcome, overhead)
	}
	v.Times, v.OverheadMS = &times, ms(overhead)
	serverTiming(w, times)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	_ = writeTask(w, &v, stdout, stderr) // an error means that the client has disconnected
	return nil
}

func longer(a, b []byte) []byte {
	if len(a) > len(b) {
		return a
	}
	return b
}

// endOf returns the end of a stream, or what is known instead.
func endOf(st *task.Stream, known []byte) []byte {
	if len(st.Tail) > 0 {
		return st.Tail
	}
	return known
}

// addTails adds the ends of truncated streams, without half a character at their beginning.
func addTails(v *api.Task, t *task.Task) {
	for _, s := range []struct {
		into *api.Stream
		from *task.Stream
	}{{v.Stdout, &t.Result.Stdout}, {v.Stderr, &t.Result.Stderr}} {
		tail := s.from.Tail
		if len(tail) == 0 || s.into == nil {
			continue
		}
		for cut := range min(utf8.UTFMax, len(tail)) {
			if utf8.Valid(tail[cut:]) {
				tail = tail[cut:]
				break
			}
		}
		s.into.TailOffset = s.from.Bytes - int64(len(tail))
		s.into.TailEncoding, s.into.Tail = encode(tail)
	}
}

// hintFor says what may help a task that failed.
func hintFor(v *api.Task, stderr []byte) string {
	var all []string
	for _, h := range hint.For(v, stderr) {
		all = append(all, h.Why+": try "+h.Field)
	}
	return strings.Join(all, "; ")
}

// missing returns how many bytes must be fetched from an agent to answer with up to
// maxInline bytes of a stream. It is 0 if the replicated state has them.
func missing(st *task.Stream, maxInline int64) int64 {
	need := min(st.Kept, maxInline)
	if need <= int64(len(st.Head)) {
		return 0
	}
	return need
}

// inline returns the part of both streams that the answer contains. If output can't be
// fetched, only its first bytes are returned, and v.OutputIncomplete is set.
func (h *Handler) inline(ctx context.Context, t *task.Task, maxInline int64, v *api.Task) (stdout, stderr []byte, err error) {
	if missing(&t.Result.Stdout, maxInline)+missing(&t.Result.Stderr, maxInline) > 0 { // rare, because most output is short
		within, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		ctx = within
	}
	for _, name := range []string{api.Stdout, api.Stderr} {
		st := streamOf(t.Result, name)
		data := beginning(st, maxInline)
		if n := missing(st, maxInline); n > 0 {
			fetched, err := h.fetch(ctx, t, name, n)
			switch {
			case err == nil:
				data = wholeRunes(fetched, n < st.Bytes)
			case context.Cause(ctx) == context.Canceled:
				return nil, nil, err
			default:
				h.cfg.Log.WarnContext(ctx, "cannot fetch output; the answer has only its beginning", "task", t.ID, "stream", name, "err", err)
				v.OutputIncomplete = true
			}
		}
		if name == api.Stdout {
			stdout = data
		} else {
			stderr = data
		}
	}
	return stdout, stderr, nil
}

// fetch returns the first n bytes of a stream. It checks the hash of a whole stream.
func (h *Handler) fetch(ctx context.Context, t *task.Task, name string, n int64) ([]byte, error) {
	data := make([]byte, 0, n)
	err := h.cfg.Outputs.Output(ctx, t, name, 0, n, false, func(c OutputChunk) error {
		if c.Offset != int64(len(data)) || int64(len(data)+len(c.Data)) > n {
			return fmt.Errorf("read %s of task %s: got %d bytes at offset %d, want offset %d and at most %d bytes in all", name, t.ID, len(c.Data), c.Offset, len(data), n)
		}
		data = append(data, c.Data...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	st := streamOf(t.Result, name)
	if int64(len(data)) != n || n == st.Kept && sha256.Sum256(data) != st.SHA256 {
		return nil, fmt.Errorf("read %s of task %s: got %d bytes, but not the %d bytes that were recorded", name, t.ID, len(data), n)
	}
	return data, nil
}

// beginning returns up to maxInline bytes of what the replicated state has of a stream.
func beginning(st *task.Stream, maxInline int64) []byte {
	n := min(int64(len(st.Head)), maxInline)
	return wholeRunes(st.Head[:n], n < st.Bytes)
}

// wholeRunes removes an incomplete character from the end of text that was cut, so that
// the rest is valid UTF-8. It does not change other data.
func wholeRunes(data []byte, cut bool) []byte {
	if !cut || utf8.Valid(data) {
		return data
	}
	if short := data[:len(data)-partialRune(data)]; utf8.Valid(short) {
		return short
	}
	return data
}

// partialRune returns the length of the incomplete character at the end of data, or 0.
func partialRune(data []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(data); n++ {
		last := data[len(data)-n:]
		if utf8.RuneStart(last[0]) {
			if utf8.FullRune(last) {
				return 0
			}
			return n
		}
	}
	return 0
}

// writeTask writes v and the content of its streams. It encodes the content while
// writing, so that large output is not in memory twice.
func writeTask(to io.Writer, v *api.Task, stdout, stderr []byte) error {
	streams := []struct {
		name string
		meta *api.Stream
		data []byte
	}{{"stdout", v.Stdout, stdout}, {"stderr", v.Stderr, stderr}}
	v.Stdout, v.Stderr = nil, nil
	// The buffer is sized for the streams. The JSON of the task is written in one piece.
	w := bufio.NewWriterSize(to, min(32<<10, 512+len(stdout)+len(stderr)))
	if err := openObject(w, v); err != nil {
		return err
	}
	for _, s := range streams {
		w.WriteString(`,"` + s.name + `":`)
		if err := openObject(w, s.meta); err != nil {
			return err
		}
		if err := writeData(w, s.data); err != nil {
			return err
		}
		w.WriteByte('}')
	}
	w.WriteString("}\n")
	return w.Flush() // bufio.Writer returns its first error here
}

// openObject writes a JSON object without its closing brace.
func openObject(w *bufio.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode answer: %w", err)
	}
	_, err = w.Write(bytes.TrimSuffix(b, []byte("}")))
	return err
}

// writeData writes the members encoding and data of a stream.
func writeData(w *bufio.Writer, data []byte) error {
	if !utf8.Valid(data) {
		w.WriteString(`,"encoding":"` + api.EncodingBase64 + `","data":"`)
		enc := base64.NewEncoder(base64.StdEncoding, w)
		if _, err := enc.Write(data); err != nil {
			return err
		}
		if err := enc.Close(); err != nil {
			return err
		}
		return w.WriteByte('"')
	}
	w.WriteString(`,"encoding":"` + api.EncodingUTF8 + `","data":"`)
	const step = 16 << 10
	for len(data) > 0 {
		n := min(len(data), step)
		n -= partialRune(data[:n])
		if err := writeText(w, data[:n]); err != nil {
			return err
		}
		data = data[n:]
	}
	return w.WriteByte('"')
}

// writeText writes valid UTF-8 as the content of a JSON string, without the quotes.
func writeText(w *bufio.Writer, data []byte) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(string(data)); err != nil {
		return err
	}
	quoted := bytes.TrimSuffix(b.Bytes(), []byte("\n"))
	_, err := w.Write(quoted[1 : len(quoted)-1])
	return err
}
