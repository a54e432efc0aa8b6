package batch

import (
	"context"
	"slices"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/run"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// adviceWithin is how long a report may wait for the records from which it gets its advice.
const adviceWithin = 2 * time.Second

// advice is what may mend the failures of a batch.
type advice struct {
	hints      []string
	retryHelps bool     // at least one cause may pass, or can be mended by the flags
	flags      []string // for the retry
}

// adviceFor looks at an example of each group of failures.
func adviceFor(ctx context.Context, client *api.Client, b *api.Batch, failures []*group) (a advice) {
	ctx, stop := context.WithTimeout(ctx, adviceWithin)
	defer stop()
	for _, g := range failures {
		task := g.task
		task.Spec = b.Spec
		if task.ID != "" {
			if whole, err := client.Get(ctx, task.ID); err == nil { // most advice is possible without it
				task = *whole
			}
		}
		if name, advice := tasks.StoredInstead(ctx, client, &task); name != "" {
			a.hint(advice)
			a.flag("--image", name)
		}
		a.consider(&task, g.stderr)
	}
	return a
}

func (a *advice) consider(t *api.Task, stderr []byte) {
	if status := tasks.ExitStatus(t); status == cli.ExitNoCommand || status == cli.ExitNotExecutable {
		a.hint("a retry has the same command, so correct it in a new `ecsctl batch run`; if a script or the image is at fault, `ecsctl batch retry` takes --file and --image")
		return
	}
	helps, refused := true, hint.ForRefusals(t.RefusedHosts)
	for _, h := range hint.For(t, stderr) {
		helps = helps && !run.NeedsNewBatch(h.Flag)
		if !slices.ContainsFunc(refused, func(l hint.Lack) bool { return l.Hint == h }) { // the report sums those up for all items
			a.hint(hintText(h))
		}
	}
	a.retryHelps = a.retryHelps || helps
	switch limits := t.Spec.Timeouts; t.Outcome {
	case api.OutcomeOOMKilled:
		a.flag("--memory", (2 * t.Spec.Resources.Memory).String())
	case api.OutcomeTimedOut:
		a.flag("--timeout", (2 * limits.Run).String())
	case api.OutcomeDeadlineExceeded:
		a.flag("--total-timeout", (2 * limits.Total).String())
	case api.OutcomePullTimedOut:
		a.flag("--pull-timeout", (2 * limits.Pull).String())
	case api.OutcomeImageNotFound, api.OutcomeImageInvalid:
		a.flag("--image", "IMAGE")
	}
}

func hintText(h hint.Hint) string {
	text := h.Why + ": try " + h.Flag
	if run.NeedsNewBatch(h.Flag) {
		text += " in a new `ecsctl batch run`"
	}
	return text
}

func (a *advice) hint(text string) {
	if text = cli.Printable(text); !slices.Contains(a.hints, text) {
		a.hints = append(a.hints, text)
	}
}

func (a *advice) flag(name, value string) {
	if !slices.Contains(a.flags, name) {
		a.flags = append(a.flags, name, value)
	}
}
