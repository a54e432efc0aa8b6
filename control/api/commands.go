package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"ecs/control/api/limit"
	"ecs/control/codec"
	"ecs/internal/sandbox"
	"ecs/internal/task/signals"
	"ecs/proto/api"
)

// commandHandler runs commands in running tasks. The helper in the container has all their state.
type commandHandler struct {
	budget *limit.Budget
	audit  *auditor
}

const (
	// completeWithin is how long a helper may take for an answer that this node holds in memory,
	// in addition to the time for which the caller asked to wait.
	completeWithin = 25 * time.Second
	// maxResumes is how often one request continues to wait after its stream has broken.
	maxResumes = 2
)

// start serves POST /v2/tasks/{id}/exec.
func (h *commandHandler) start(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	wait, err := onlyWait(r)
	if err != nil {
		return err
	}
	cmd, err := commandOf(w, r)
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	x.auditAttrs = h.audit.commandAttrs(cmd)
	return h.answer(w, r, box, cmd.Name, wait, http.StatusAccepted, func(ctx context.Context) (*sandbox.Output, error) {
		out, err := box.Run(ctx, cmd, wait)
		if err == nil && wait > 0 && !out.Existed {
			h.audit.started(r, x)
		}
		return out, err
	})
}

func onlyWait(r *http.Request) (time.Duration, error) {
	q, err := query(r, []string{"wait"})
	if err != nil {
		return 0, err
	}
	return waitOf(q)
}

// commandOf reads the command of a request, and gives it a name if it has none.
func commandOf(w http.ResponseWriter, r *http.Request) (sandbox.Command, error) {
	key, err := keyOf(r)
	if err != nil {
		return sandbox.Command{}, err
	}
	body, err := readBody(w, r, api.MaxBodyV2)
	if err != nil {
		return sandbox.Command{}, err
	}
	cmd, err := codec.ParseCommand(body)
	switch {
	case cmd.Name != "":
	case key != "":
		sum := sha256.Sum256([]byte(key))
		cmd.Name = hex.EncodeToString(sum[:16])
	default:
		cmd.Name = randomHex()
	}
	return cmd, err
}

// commandName returns the name in a request's path.
func commandName(r *http.Request) (string, error) {
	name := r.PathValue("name")
	if len(name) > sandbox.MaxName {
		return "", refusal(api.CodeNotFound, "there is no such command")
	}
	return name, nil
}

// get serves GET /v2/tasks/{id}/exec/{name}.
func (h *commandHandler) get(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	wait, err := onlyWait(r)
	if err != nil {
		return err
	}
	name, err := commandName(r)
	if err != nil {
		return err
	}
	return h.answer(w, r, box, name, wait, http.StatusOK, func(ctx context.Context) (*sandbox.Output, error) { return box.Result(ctx, name, wait) })
}

// answer answers with the command that begin finds, and with the end of its output. It continues to
// wait if the agent restarts. unfinished is the status for a command that still runs.
func (h *commandHandler) answer(w http.ResponseWriter, r *http.Request, box sandbox.Client, name string, wait time.Duration, unfinished int,
	begin func(context.Context) (*sandbox.Output, error)) error {
	until := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(r.Context(), until.Add(completeWithin))
	defer cancel()
	out, err := begin(ctx)
	if err != nil {
		return err
	}
	location := "/v2/tasks/" + string(exchangeOf(r).task) + "/exec/" + url.PathEscape(name)
	if r.Method == http.MethodPost {
		w.Header().Set("Location", location) // also with an error, because the command has started
	}
	memory := &answerMemory{budget: h.budget, owner: exchangeOf(r).owner, instead: "read the output from " + location + "/output"}
	defer memory.release()
	kept, err := readKept(out, memory)
	for n := 0; n < maxResumes && errors.Is(err, &api.Problem{Code: api.CodeUnreachable}); n++ {
		memory.release()
		if out, err = box.Result(ctx, name, max(0, time.Until(until))); err != nil {
			return err
		}
		kept, err = readKept(out, memory)
	}
	if errors.Is(err, errShuttingDown) && out.Status.Exit == nil {
		kept, err = [2]codec.Kept{}, nil // the caller continues to wait at another node
	}
	if err != nil {
		return err
	}
	status := http.StatusOK
	if out.Status.Exit == nil {
		status = unfinished
	}
	out.Status.Name = name
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = codec.WriteCommand(w, out.Status, kept) // an error means that the client has disconnected
	return nil
}

var errTooMuchOutput = errors.New("it has sent more output than it keeps, or with a gap")

// readKept reads the output of a result, and closes it.
func readKept(out *sandbox.Output, memory *answerMemory) (kept [2]codec.Kept, err error) {
	defer out.Close()
	var overdue *time.Timer // the output comes at once, and must not occupy the budget for a whole wait
	for {
		piece, err := out.Next()
		if err == io.EOF {
			return kept, nil
		}
		if err != nil {
			if overdue != nil && !overdue.Stop() {
				err = context.DeadlineExceeded
			}
			return kept, err
		}
		if overdue == nil {
			overdue = time.AfterFunc(completeWithin, func() { out.Close() })
			defer overdue.Stop()
		}
		k := &kept[piece.Stream]
		if len(k.Data) == 0 {
			k.Offset = piece.Offset
		}
		if piece.Offset != k.Offset+int64(len(k.Data)) || len(k.Data)+len(piece.Data) > sandbox.MaxKept {
			return kept, errTooMuchOutput
		}
		if err := memory.grow(len(piece.Data)); err != nil {
			return kept, err
		}
		k.Data = append(k.Data, piece.Data...)
	}
}

// answerMemory counts an answer of unknown size against the budget while it grows.
type answerMemory struct {
	budget      *limit.Budget
	owner       string
	instead     string // the advice in a refusal
	size, steps int
}

const (
	// freeMemory is the size of answers that are never refused, and memoryStep how much is reserved at once.
	freeMemory = 16 << 10
	memoryStep = 128 << 10
)

func (m *answerMemory) grow(n int) error {
	for m.size += n; m.size > freeMemory+m.steps*memoryStep; m.steps++ {
		if !m.budget.Reserve(m.owner, memoryStep) {
			return m.budget.Refusal(m.owner, outputMemory, m.instead)
		}
	}
	return nil
}

func (m *answerMemory) release() {
	for m.size = 0; m.steps > 0; m.steps-- {
		m.budget.Release(m.owner, memoryStep)
	}
}

// list serves GET /v2/tasks/{id}/exec.
func (h *commandHandler) list(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	running, err := box.List(ctx)
	if err != nil {
		return err
	}
	list := newJSONList(h.budget, r, "commands")
	defer list.memory.release()
	for _, s := range running {
		if err := list.add(codec.RenderCommand(s)); err != nil {
			return err
		}
	}
	return list.write(w)
}

// offsetOf parses a query parameter that is a position in a stream.
func offsetOf(q url.Values, name string, otherwise int64) (int64, error) {
	if !q.Has(name) {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(q.Get(name), 10, 62)
	if err != nil || n < 0 {
		return 0, badParameter(name, "must be a whole number and not negative")
	}
	return n, nil
}

// input serves POST /v2/tasks/{id}/exec/{name}/input.
func (h *commandHandler) input(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	q, err := query(r, []string{"offset", "close"})
	if err != nil {
		return err
	}
	name, badName := commandName(r)
	offset, badOffset := offsetOf(q, "offset", sandbox.FromNow)
	end, badClose := boolOf(q, "close")
	if err := errors.Join(badName, badOffset, badClose); err != nil {
		return err
	}
	var answer api.ExecInput
	err = upload(w, r, func(body io.Reader) (err error) {
		answer.Taken, err = box.Input(r.Context(), name, offset, body, end)
		return err
	})
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, answer)
}

// signal serves POST /v2/tasks/{id}/exec/{name}/signal.
func (h *commandHandler) signal(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	name, signal, err := orderOf(w, r, codec.ParseSignal)
	if err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("signal", signals.Name(signal))}
	return noContent(w, box.Signal(r.Context(), name, signal))
}

// resize serves POST /v2/tasks/{id}/exec/{name}/resize.
func (h *commandHandler) resize(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	name, size, err := orderOf(w, r, codec.ParseTerminalSize)
	if err != nil {
		return err
	}
	return noContent(w, box.Resize(r.Context(), name, size))
}

// orderOf reads a request with a small body for the command that its path names.
func orderOf[T any](w http.ResponseWriter, r *http.Request, parse func([]byte) (T, error)) (name string, order T, err error) {
	if name, err = commandName(r); err != nil {
		return "", order, err
	}
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil {
		return "", order, err
	}
	order, err = parse(body)
	return name, order, err
}

// noContent answers that a call has succeeded, unless it has failed with err.
func noContent(w http.ResponseWriter, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
