package mcp

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/proto/api"
)

// restartedNote tells the assistant why the servers that it has started are gone.
const restartedNote = "the sandbox was paused or moved to another machine since your last command, which has ended all its earlier processes"

// cannotSave reports whether a sandbox was refused because the cluster has no object store, or is too old for periodic saves.
func cannotSave(err error) bool {
	p, ok := errors.AsType[*api.Problem](err)
	return ok && (p.Code == api.CodeNoStore || p.Code == api.CodeUpgrade ||
		slices.ContainsFunc(p.Errors, func(f api.Fault) bool { return f.Pointer == "/save_every" && cli.IsUnknownMember(f) }))
}

// tellRollback returns an error if the assistant has yet to learn of a rollback. The cluster tells only the first caller,
// who may be the user.
func (b *sandbox) tellRollback(ctx context.Context, t *api.Task) error {
	r := t.Rollback
	if err := b.AcknowledgeRollback(ctx, r); err != nil || r == nil || b.toldOf.Swap(r.At.UnixNano()) == r.At.UnixNano() {
		return err
	}
	what := (&task.Rollback{To: r.To, Reason: r.Reason, FilesKept: r.FilesKept}).Explain()
	if t.Paused != nil {
		return &api.Problem{Code: api.CodePaused, Title: "the sandbox is paused", Detail: what}
	}
	return &api.Problem{Code: api.CodeRolledBack, Title: "the sandbox takes calls again, but check its files first", Detail: what}
}

// tellUser follows a warning about failing saves, whose causes only the user can remove.
const tellUser = " (tell the user about this)"

// withWarning adds the warning about a sandbox's failing saves to the response of a tool, as a further text. result is
// nil if out is the whole response.
func (t tools) withWarning(id string, result *sdk.CallToolResult, out any) (*sdk.CallToolResult, error) {
	warning := t.boxes.client.Sandbox(id).Warning()
	if warning == "" {
		return result, nil
	}
	if result == nil { // The SDK adds this text only to a response that has no content.
		text, err := json.Marshal(out)
		if err != nil {
			return nil, err
		}
		result = &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: string(text)}}}
	}
	result.Content = append(result.Content, &sdk.TextContent{Text: "Warning: " + warning + tellUser})
	return result, nil
}

func (t tools) resume(ctx context.Context, in sandboxID) (sandboxID, error) {
	box, err := t.boxes.find(in.Sandbox)
	if err != nil {
		return in, err
	}
	switch _, err = box.Resume(ctx, box.idle); {
	case errors.Is(err, context.DeadlineExceeded):
		return in, errors.New("the sandbox has not started yet; call again")
	case err != nil && !hasEnded(err):
		return in, err
	}
	return in, t.boxes.use(ctx, in.Sandbox, 0, func(*api.Sandbox) error { return nil })
}

func (t tools) fork(ctx context.Context, in sandboxID) (sandboxID, error) {
	original, err := t.boxes.find(in.Sandbox)
	if err != nil {
		return in, err
	}
	box, err := t.boxes.add(func() (box *sandbox, err error) {
		err = t.boxes.use(ctx, in.Sandbox, t.boxes.policy.answerWithin, func(from *api.Sandbox) error {
			submitted := time.Now()
			copies, err := from.Fork(ctx, api.ForkRequest{Count: 1})
			if err == nil {
				box = newSandbox(original.client, &api.Task{ID: copies[0].ID(), State: api.StatePending, Spec: original.task.Load().Spec}, submitted, original.idle)
			}
			return err
		})
		return box, err
	})
	if err != nil {
		return in, err
	}
	return sandboxID{box.ID()}, nil
}
