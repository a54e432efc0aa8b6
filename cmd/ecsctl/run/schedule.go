package run

import (
	"context"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/schedules"
)

// Schedule returns the flags that store a schedule.
func (t *Template) Schedule() *schedules.Flags { return &t.options.schedule }

// scheduleTask is ecsctl run with --schedule. Each run is a batch with one item, so the flags are read as those of a batch.
func (t *Template) scheduleTask(ctx context.Context, e *cli.Env, args []string) error {
	client, err := e.Target.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	request, err := t.Request(ctx, e, client, args)
	if err != nil {
		return err
	}
	s, err := client.ScheduleTask(ctx, t.Schedule().Request(request))
	if err != nil {
		return ByFlags(schedules.Explain(err))
	}
	return schedules.Complete(ctx, e, client, s, func(upload string) error { return client.SendBatchFiles(ctx, upload, t.later.Write) })
}
