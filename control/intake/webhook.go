package intake

import (
	"fmt"

	"ecs/control/webhook/target"
	"ecs/internal/access"
	"ecs/internal/task"
)

// sealWebhook returns the webhook of a request as the replicated state keeps it, or nil if there is none.
func (a *Admission) sealWebhook(to *target.Target, owner string) ([]byte, error) {
	if to == nil {
		return nil, nil
	}
	if err := a.Policy().WebhookGuard.CheckURL(to.URL); err != nil {
		return nil, &task.Error{Code: task.CodeInvalidTask, Message: "the webhook can't be called", Faults: []task.Fault{{Pointer: "/webhook/url", Detail: err.Error()}}}
	}
	return to.Seal(a.Sealer.Seal, owner)
}

// permitWebhook refuses a task whose webhook leads to a host beyond the ceilings c, which may be nil. It opens
// the sealed webhook, because the retry of a batch has no other.
func (a *Admission) permitWebhook(c *access.Ceilings, t *task.Task) error {
	if len(t.Webhook) == 0 || c == nil || c.Hosts == nil {
		return nil
	}
	to, err := target.Open(a.Sealer.Open, t.Webhook, t.Owner)
	if err != nil {
		return fmt.Errorf("open the webhook of %s: %w", t.ID, err)
	}
	if to.Within(c) {
		return nil
	}
	return refusalFor(task.CodeForbidden, []task.Fault{{Pointer: "/webhook/url", Detail: fmt.Sprintf("%s may not call this host and port, because it may reach %s%s",
		access.OwnerText(t.Owner), hostsText(c.Hosts), adminRemedy(t.Owner, "hosts"))}})
}
