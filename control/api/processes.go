package api

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strconv"

	"ecs/control/codec"
	"ecs/internal/sandbox"
	"ecs/internal/task/signals"
	"ecs/proto/api"
)

// commandLineBytes is what the command lines of a list share, so that a task cannot make its list too large to be sent.
const commandLineBytes = 512 << 10

// processes serves GET /v2/tasks/{id}/processes.
func (h *commandHandler) processes(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	ctx, cancel := context.WithTimeout(r.Context(), completeWithin)
	defer cancel()
	received := answerMemory{budget: h.budget, owner: exchangeOf(r).owner, instead: "try again"}
	defer received.release()
	all, err := box.Processes(ctx, received.grow)
	if err != nil {
		return explainEarlierRelease(err)
	}
	list := newJSONList(h.budget, r, "processes")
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
func (h *commandHandler) signalProcess(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	pid, err := strconv.ParseInt(r.PathValue("pid"), 10, 32)
	if err != nil || pid == 0 || pid == 1 {
		return refusal(api.CodeBadRequest, "name a process by its id, a group by its negative id, or all processes by -1. Process 1 belongs to ECS, and ends when you cancel the task")
	}
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil {
		return err
	}
	signal, err := codec.ParseSignal(body)
	if err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("signal", signals.Name(signal))}
	return noContent(w, explainEarlierRelease(box.SignalProcess(r.Context(), int(pid), signal)))
}

// explainEarlierRelease replaces the refusal of a valid call about processes by a helper that does not know it.
func explainEarlierRelease(err error) error {
	if refused, ok := errors.AsType[*sandbox.Error](err); ok && refused.Kind == sandbox.Invalid {
		return refusal(api.CodeBadRequest, "the task's container was started by an earlier release of ECS, which cannot list or signal processes; run ps or kill in it as a command")
	}
	return err
}
