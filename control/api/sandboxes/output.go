package sandboxes

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/sandbox/tunnel"
	"ecs/internal/sandbox"
	"ecs/internal/telemetry"
	"ecs/internal/text"
	"ecs/proto/api"
)

// keepaliveEvery is how often an empty event is sent while output is followed, so that proxies keep the connection open.
const keepaliveEvery = 15 * time.Second

// follow serves GET /v2/tasks/{id}/exec/{name}/output.
func (h *Resource) follow(w http.ResponseWriter, r *route.Request, box container) error {
	name, badName := commandName(r)
	stdout, badStdout := r.Offset(api.Stdout, 0)
	stderr, badStderr := r.Offset(api.Stderr, 0)
	reader, badReader := r.ID("reader")
	if err := errors.Join(badName, badStdout, badStderr, badReader); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out, err := box.Follow(ctx, name, reader, sandbox.Offsets{stdout, stderr})
	if err != nil {
		return err
	}
	defer out.Close()
	lines := beginLines(w)
	streams := [2]*followedStream{newFollowedStream(lines, api.Stdout, stdout), newFollowedStream(lines, api.Stderr, stderr)}
	var timers sync.WaitGroup
	timers.Go(func() { lines.keepOpen(ctx) })
	if r.Header.Get(api.HeaderWarningEvents) == "true" {
		known := w.Header().Get(api.HeaderWarning)
		timers.Go(func() { h.sendWarnings(ctx, box.task, known, lines) })
	}
	for _, s := range streams {
		timers.Go(func() { s.flushWhenDue(ctx) })
	}
	last := copyOutput(out, streams)
	cancel()
	timers.Wait()
	var p *api.Problem
	switch {
	case last == io.EOF:
		exit := codec.RenderCommand(out.Status)
		_ = lines.send(api.ExecEvent{Exit: &exit}) // an error means that the client has disconnected
		whole := streams[0].hasSent(exit.Stdout.Bytes) && streams[1].hasSent(exit.Stderr.Bytes)
		if !whole && !r.AcceptsPartial() {
			// A client that compares the offsets has all that it needs. One that only joins the pieces must fail.
			panic(http.ErrAbortHandler)
		}
	case errors.As(tunnel.Problem(last), &p):
		own := *p
		codec.CompleteProblem(&own, telemetry.CID(ctx))
		_ = lines.send(api.ExecEvent{Error: &own}) // likewise
	default:
		panic(http.ErrAbortHandler)
	}
	return nil
}

// outputLines is an answer with one line of JSON for each event. Its methods may be called concurrently.
type outputLines struct {
	mu      sync.Mutex
	encoder *json.Encoder
	control *http.ResponseController
}

func beginLines(w http.ResponseWriter) *outputLines {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no")
	w.WriteHeader(http.StatusOK)
	l := &outputLines{encoder: json.NewEncoder(text.ASCIIJSON(w)), control: http.NewResponseController(w)}
	l.encoder.SetEscapeHTML(false)
	_ = l.control.Flush() // if the client has disconnected, the next line fails too
	return l
}

func (l *outputLines) send(e api.ExecEvent) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.encoder.Encode(e); err != nil {
		return err
	}
	return l.control.Flush()
}

func (l *outputLines) keepOpen(ctx context.Context) {
	for ticks := time.Tick(keepaliveEvery); ; {
		select {
		case <-ticks:
			_ = l.send(api.ExecEvent{}) // a client that has disconnected ends ctx
		case <-ctx.Done():
			return
		}
	}
}

// copyOutput sends all output. It returns io.EOF at its end, and context.Canceled if the client is gone.
func copyOutput(out *sandbox.Output, streams [2]*followedStream) error {
	for {
		piece, err := out.Next()
		if err != nil {
			return err
		}
		if streams[piece.Stream].add(piece.Offset, piece.Data) != nil {
			return context.Canceled
		}
	}
}

// restWithin is how long an incomplete UTF-8 character is held back until its remaining bytes arrive. The wait must be
// limited, because the bytes may really be the end of a binary message to which the command expects a reply.
const restWithin = 2 * time.Second

// followedStream sends one stream of a command in pieces that do not divide the characters of a text.
type followedStream struct {
	lines *outputLines
	name  string
	due   *time.Timer // runs while something is held

	mu     sync.Mutex
	offset int64  // the offset of the first byte that has not been sent
	held   []byte // the beginning of a character
	gaveUp bool   // the wait timed out, and an incomplete character was sent
	missed bool   // some output was overwritten before it could be sent
	binary bool   // a character was never completed, so no more bytes are held back
}

func newFollowedStream(lines *outputLines, name string, offset int64) *followedStream {
	s := &followedStream{lines: lines, name: name, offset: offset, due: time.NewTimer(restWithin)}
	s.due.Stop()
	return s
}

func (s *followedStream) add(offset int64, data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due.Stop()
	s.binary, s.gaveUp = s.binary || s.gaveUp && text.PartialStart(data) == 0, false
	if offset != s.offset+int64(len(s.held)) { // output was lost, so drop the halves of characters on both sides of the gap
		from, _ := text.Whole(data)
		s.offset, s.missed, data = offset+int64(from), true, data[from:]
	} else if len(s.held) > 0 {
		data = append(s.held, data...)
	}
	s.held = nil
	if _, to := text.Whole(data); to < len(data) && !s.binary {
		data, s.held = data[:to], bytes.Clone(data[to:])
		defer s.due.Reset(restWithin) // start the timer after the send, so that a slow client does not use up the wait
	}
	return s.send(data)
}

// hasSent reports whether the client has got all that it has asked for of a stream with a length.
func (s *followedStream) hasSent(length int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.missed && s.offset >= length
}

// flushWhenDue sends the held bytes of an incomplete character whenever restWithin expires, and once more when ctx ends.
func (s *followedStream) flushWhenDue(ctx context.Context) {
	for ended := false; !ended; {
		select {
		case <-s.due.C:
		case <-ctx.Done():
			ended = true
		}
		s.mu.Lock()
		_ = s.send(s.held) // a client that has disconnected ends ctx
		s.held, s.gaveUp = nil, len(s.held) > 0
		s.mu.Unlock()
	}
}

func (s *followedStream) send(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	e := api.ExecEvent{Stream: s.name, Offset: new(s.offset)}
	if bytes.IndexByte(data, 0) >= 0 { // use base64, because JSON would write each zero byte as six bytes
		e.Encoding, e.Data = api.EncodingBase64, base64.StdEncoding.EncodeToString(data)
	} else {
		e.Encoding, e.Data = codec.EncodeData(data)
	}
	s.offset += int64(len(data))
	return s.lines.send(e)
}
