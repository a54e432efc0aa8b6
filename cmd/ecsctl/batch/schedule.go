package batch

import (
	"context"

	"ecs/cmd/ecsctl/schedules"
	"ecs/proto/api"
)

// schedule stores the batch as a schedule, instead of starting it.
func (r *runner) schedule(ctx context.Context, client *api.Client, p *plan, request api.BatchRequest) error {
	timed := r.template.Schedule().Request(request)
	timed.ItemPattern = p.itemPattern()
	stored, err := client.ScheduleBatch(ctx, timed, p.items(p.labelledItem))
	if isTooOldFor(err, "item_pattern") {
		timed.ItemPattern = api.ItemPattern{}
		stored, err = client.ScheduleBatch(ctx, timed, p.items(p.labelledItem))
	}
	if err != nil {
		return p.explain(schedules.Explain(err))
	}
	return schedules.Complete(ctx, r.Env, client, stored, func(upload string) error {
		r.Say("sending the files of schedule %s", stored.Name)
		if shared := r.template.LaterFiles(); shared != nil {
			if err := client.SendBatchFiles(ctx, upload, shared.Write); err != nil {
				return err
			}
		}
		if p.files == nil {
			return nil
		}
		return p.files.send(ctx, client, &api.Batch{ID: upload}, r.Say, func(int) {})
	})
}
