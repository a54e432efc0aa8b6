package codec

import (
	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/proto/api"
)

// parseWebhook reads the member webhook. It returns nil if there is none.
func parseWebhook(o *strictjson.Fields) *target.Target {
	n := o.Object("webhook")
	if n == nil {
		return nil
	}
	var to target.Target
	var err error
	if to.URL, err = target.ParseURL(n.Text("url")); err != nil {
		n.Faults.Add(n.At("url"), "", "%v", err)
	}
	if to.Key, err = target.ParseSecret(n.Text("secret")); err != nil {
		n.Faults.Add(n.At("secret"), "", "%v", err)
	}
	n.Done()
	return &to
}

// RenderEvent returns the body with which a delivery calls its webhook.
func RenderEvent(d *state.Delivery) api.WebhookEvent {
	e := api.WebhookEvent{Type: api.WebhookTaskFinished, Timestamp: d.FinishedAt,
		Data: api.WebhookData{ID: d.Of, IdempotencyKey: d.Key, Outcome: string(d.Outcome), ExitCode: d.ExitCode, Name: d.Name}}
	switch {
	case d.Batch != nil:
		e.Type, e.Data.Counts = api.WebhookBatchFinished, renderEnds(d.Batch)
	case d.Run != nil && d.Run.Refused:
		e.Type, e.Data.Run = api.WebhookScheduleFailed, new(RenderRun(*d.Run, nil))
	case d.Run != nil:
		e.Type, e.Data.Run = api.WebhookScheduleSkipped, new(RenderRun(*d.Run, nil))
	}
	return e
}
