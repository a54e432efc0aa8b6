package api

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"ecs/control/api/codec"
	"ecs/internal/sandbox"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// keepaliveEvery is how often followed output has an empty line, so that proxies keep its connection.
const keepaliveEvery = 15 * time.Second

// follow serves GET /v2/tasks/{id}/exec/{name}/output.
func (h *commandHandler) follow(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	q, err := query(r, []string{api.Stdout, api.Stderr, "reader"})
	if err != nil {
		return err
	}
	name, badName := commandName(r)
	stdout, badStdout := offsetOf(q, api.Stdout, 0)
	stderr, badStderr := offsetOf(q, api.Stderr, 0)
	if err := errors.Join(badName, badStdout, badStderr); err != nil {
		return err
	}
	reader := q.Get("reader")
	if reader != "" && !validCID(reader) {
		return badParameter("reader", "must be at most "+strconv.Itoa(maxCID)+" letters, digits, '.', '_' and '-'")
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out, err := box.Follow(ctx, name, reader, sandbox.Offsets{stdout, stderr})
	if err != nil {
		return err
	}
	defer out.Close()
	lines := beginLines(w)
	var keepalive sync.WaitGroup
	keepalive.Go(func() { lines.keepOpen(ctx) })
	last := lines.copy(out)
	cancel()
	keepalive.Wait()
	var p *api.Problem
	switch {
	case last == io.EOF:
		exit := codec.RenderCommand(out.Status)
		_ = lines.send(api.ExecEvent{Exit: &exit}) // an error means that the client has disconnected
	case errors.As(problemOfCall(last), &p):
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
	l := &outputLines{encoder: json.NewEncoder(w), control: http.NewResponseController(w)}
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

// copy sends all output. It returns io.EOF at its end, and context.Canceled if the client is gone.
func (l *outputLines) copy(out *sandbox.Output) error {
	for {
		piece, err := out.Next()
		if err != nil {
			return err
		}
		e := api.ExecEvent{Stream: [...]string{api.Stdout, api.Stderr}[piece.Stream], Offset: &piece.Offset}
		if bytes.IndexByte(piece.Data, 0) >= 0 { // binary data, of which JSON would write each zero as six bytes
			e.Encoding, e.Data = api.EncodingBase64, base64.StdEncoding.EncodeToString(piece.Data)
		} else {
			e.Encoding, e.Data = codec.EncodeData(piece.Data)
		}
		if l.send(e) != nil {
			return context.Canceled
		}
	}
}
