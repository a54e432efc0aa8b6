package sandboxes

import (
	"bytes"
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

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/sandbox/tunnel"
	"ecs/control/view"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/task/signals"
	"ecs/proto/api"
)

const (
	// completeWithin is how long a helper may take for an answer that this node holds in memory,
	// in addition to the time for which the caller asked to wait.
	completeWithin = 25 * time.Second
	// feedWithin is the part of completeWithin that a command gets to read a large input.
	feedWithin = 20 * time.Second
	// maxResumes is how many times one request reconnects to a command after its stream has broken.
	maxResumes = 2
)

// start serves POST /v2/tasks/{id}/exec.
func (h *Resource) start(w http.ResponseWriter, r *route.Request, box container) error {
	wait, err := r.Wait()
	if err != nil {
		return err
	}
	cmd, err := commandOf(r)
	if err != nil {
		return err
	}
	r.Details = h.Audit.CommandDetails(cmd)
	if box.Client, err = h.starter(r, box, cmd.Name); err != nil {
		return err
	}
	if len(cmd.Stdin) > sandbox.MaxStdin {
		return h.startAndFeed(w, r, box, cmd, wait)
	}
	return h.answer(w, r, box, cmd.Name, wait, http.StatusAccepted, func(ctx context.Context) (*sandbox.Output, error) {
		out, err := box.Run(ctx, cmd, wait)
		if err == nil && wait > 0 && !out.Existed {
			h.Audit.Begun(r)
		}
		return out, err
	})
}

// startAndFeed serves the start of a command whose input is too large for the helper to hold. The response waits until the command has
// taken all of it. A repeated request continues where the earlier one has stopped.
func (h *Resource) startAndFeed(w http.ResponseWriter, r *route.Request, box container, cmd sandbox.Command, wait time.Duration) error {
	input, sum := cmd.Stdin, sha256.Sum256(cmd.Stdin)
	cmd.Stdin, cmd.OpenStdin = nil, true
	cmd.Tag = hex.EncodeToString(sum[:]) // makes a request with the same name and another input a conflict
	until := time.Now().Add(wait)
	return h.answer(w, r, box, cmd.Name, wait, http.StatusAccepted, func(ctx context.Context) (*sandbox.Output, error) {
		out, err := box.Run(ctx, cmd, 0)
		if err != nil {
			return nil, err
		}
		if out.Close(); !out.Existed {
			h.Audit.Begun(r)
		}
		w.Header().Set("Location", commandPath(r.Task, cmd.Name))
		feeding, cancel := context.WithDeadline(ctx, until.Add(feedWithin))
		defer cancel()
		switch _, err := box.Input(feeding, cmd.Name, 0, bytes.NewReader(input), true); {
		case errors.Is(err, context.DeadlineExceeded), sandbox.RefusedAs(err, sandbox.TooMany):
			return nil, inputUnread(cmd)
		case err != nil && !sandbox.RefusedAs(err, sandbox.InputClosed): // a command need not read its input
			return nil, err
		}
		return box.Result(ctx, cmd.Name, max(0, time.Until(until)))
	})
}

func inputUnread(cmd sandbox.Command) error {
	remedy := "repeat the request with that name, or give a slow command its input in a file"
	if cmd.AwaitReader {
		remedy = "it may be waiting for a reader, so follow its output while you repeat the request with that name"
	}
	return route.Refusal(api.CodeInputUnread,
		"the command "+cmd.Name+" runs, but has not read all of its stdin yet; "+remedy)
}

func commandPath(id task.ID, name string) string {
	return "/v2/tasks/" + string(id) + "/exec/" + url.PathEscape(name)
}

// starter returns the client with which a request starts its command. That client refuses if an earlier try of the request
// may have started the command in a container that has been paused or moved since.
func (h *Resource) starter(r *route.Request, box container, name string) (sandbox.Client, error) {
	text := r.Header.Get(api.HeaderRepeatedAfter)
	if text == "" {
		return box.Client, nil
	}
	elapsed, err := api.ParseDuration(text)
	if err != nil || elapsed < 0 {
		return box.Client, route.Refusal(api.CodeBadRequest, "the header "+api.HeaderRepeatedAfter+" must be the time since the first try, such as 1500ms")
	}
	if box.task.OutlivedContainer() && box.task.State == task.Running { // the first try may have waited for the present container
		ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
		defer cancel()
		switch out, err := box.Result(ctx, name, 0); {
		case err == nil:
			out.Close()
			return box.Client, nil // from now on it calls only the container that has answered
		case tunnel.Broke(err):
			return box.Client, err
		}
	}
	return h.Sandboxes.Dialer.Repeating(box.task, r.Start.Add(-elapsed)), nil
}

// commandOf reads the command of a request, and gives it a name if it has none.
func commandOf(r *route.Request) (sandbox.Command, error) {
	key, err := r.IdempotencyKey()
	if err != nil {
		return sandbox.Command{}, err
	}
	cmd, err := route.Parse(r, codec.ParseCommand)
	switch {
	case cmd.Name != "":
	case key != "":
		sum := sha256.Sum256([]byte(key))
		cmd.Name = hex.EncodeToString(sum[:16])
	default:
		cmd.Name = route.RandomHex()
	}
	return cmd, err
}

// commandName returns the name in a request's path.
func commandName(r *route.Request) (string, error) {
	name := r.PathValue("name")
	if len(name) > sandbox.MaxName {
		return "", route.Refusal(api.CodeNotFound, "there is no such command")
	}
	return name, nil
}

// get serves GET /v2/tasks/{id}/exec/{name}.
func (h *Resource) get(w http.ResponseWriter, r *route.Request, box container) error {
	wait, err := r.Wait()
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
func (h *Resource) answer(w http.ResponseWriter, r *route.Request, box container, name string, wait time.Duration, unfinished int,
	begin func(context.Context) (*sandbox.Output, error)) error {
	until := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(r.Context(), until.Add(completeWithin))
	defer cancel()
	out, err := begin(ctx)
	if err != nil {
		return err
	}
	location := commandPath(r.Task, name)
	if r.Method == http.MethodPost {
		w.Header().Set("Location", location) // sent even with an error, because the command has started
	}
	memory := &answerMemory{budget: h.Memory, owner: r.Caller.Owner, instead: "read the output from " + location + "/output"}
	defer memory.release()
	kept, err := readKept(out, memory)
	for n := 0; n < maxResumes && tunnel.Broke(err); n++ {
		memory.release()
		if out, err = box.Result(ctx, name, max(0, time.Until(until))); err != nil {
			return err
		}
		kept, err = readKept(out, memory)
	}
	if errors.Is(err, view.ErrShuttingDown) && out.Status.Exit == nil {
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
	h.setWarning(w, r.Task) // A save may have failed during the wait.
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = codec.WriteCommand(w, out.Status, kept) // an error means that the client has disconnected
	return nil
}

var errTooMuchOutput = errors.New("it has sent more output than it keeps, or with a gap")

// readKept reads the output of a result, and closes it.
func readKept(out *sandbox.Output, memory *answerMemory) (kept [2]codec.Kept, err error) {
	defer out.Close()
	// The helper sends all output in one burst. overdue limits the time after the first piece, so that a stalled helper
	// can't hold the reserved memory for the caller's whole wait.
	var overdue *time.Timer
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

// list serves GET /v2/tasks/{id}/exec.
func (h *Resource) list(w http.ResponseWriter, r *route.Request, box container) error {
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	running, err := box.List(ctx)
	if err != nil {
		return err
	}
	list := newJSONList(h.Memory, r, "commands")
	defer list.memory.release()
	for _, s := range running {
		if err := list.add(codec.RenderCommand(s)); err != nil {
			return err
		}
	}
	return list.write(w)
}

// input serves POST /v2/tasks/{id}/exec/{name}/input.
func (h *Resource) input(w http.ResponseWriter, r *route.Request, box container) error {
	name, badName := commandName(r)
	offset, badOffset := r.Offset("offset", sandbox.FromNow)
	end, badClose := r.Bool("close")
	if err := errors.Join(badName, badOffset, badClose); err != nil {
		return err
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	taken, err := box.Input(r.Context(), name, offset, body, end)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, api.ExecInput{Taken: taken})
}

// signal serves POST /v2/tasks/{id}/exec/{name}/signal.
func (h *Resource) signal(w http.ResponseWriter, r *route.Request, box container) error {
	name, signal, err := orderOf(r, codec.ParseSignal)
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("signal", signals.Name(signal))}
	return route.NoContent(w, box.Signal(r.Context(), name, signal))
}

// resize serves POST /v2/tasks/{id}/exec/{name}/resize.
func (h *Resource) resize(w http.ResponseWriter, r *route.Request, box container) error {
	name, size, err := orderOf(r, codec.ParseTerminalSize)
	if err != nil {
		return err
	}
	return route.NoContent(w, box.Resize(r.Context(), name, size))
}

// orderOf reads a request with a small body for the command that its path names.
func orderOf[T any](r *route.Request, parse func([]byte) (T, error)) (name string, order T, err error) {
	if name, err = commandName(r); err != nil {
		return "", order, err
	}
	order, err = route.Parse(r, parse)
	return name, order, err
}

// commandLineBytes limits all command lines of a list together, so that a task cannot make its list too large to be sent.
const commandLineBytes = 512 << 10

// processes serves GET /v2/tasks/{id}/processes.
func (h *Resource) processes(w http.ResponseWriter, r *route.Request, box container) error {
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	received := answerMemory{budget: h.Memory, owner: r.Caller.Owner, instead: "try again"}
	defer received.release()
	all, err := box.Processes(ctx, received.grow)
	if err != nil {
		return explainEarlierRelease(err)
	}
	list := newJSONList(h.Memory, r, "processes")
	defer list.memory.release()
	for _, p := range all {
		err := list.add(api.Process{PID: p.PID, Parent: p.Parent, Group: p.Group, UID: p.UID, State: p.State, Threads: p.Threads,
			MemoryBytes: max(0, p.Memory), Command: sandbox.ShortArgv(p.Argv, commandLineBytes/len(all))})
		if err != nil {
			return err
		}
	}
	return list.write(w)
}

// signalProcess serves POST /v2/tasks/{id}/processes/{pid}/signal.
func (h *Resource) signalProcess(w http.ResponseWriter, r *route.Request, box container) error {
	pid, err := strconv.ParseInt(r.PathValue("pid"), 10, 32)
	if err != nil || pid == 0 || pid == 1 {
		return route.Refusal(api.CodeBadRequest, "name a process by its id, a group by its negative id, or all processes by -1. Process 1 belongs to ECS, and ends when you cancel the task")
	}
	signal, err := route.Parse(r, codec.ParseSignal)
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("signal", signals.Name(signal))}
	return route.NoContent(w, explainEarlierRelease(box.SignalProcess(r.Context(), int(pid), signal)))
}

// explainEarlierRelease explains the refusal of a helper that is too old to know the calls about processes.
func explainEarlierRelease(err error) error {
	if sandbox.RefusedAs(err, sandbox.Invalid) {
		return route.Refusal(api.CodeBadRequest, "the task's container was started by an earlier release of ECS, which cannot list or signal processes; run ps or kill in it as a command")
	}
	return err
}
