package cli

import (
	"errors"

	"ecs/proto/api"
)

// WebhookUsage is the help of the flag --webhook.
const WebhookUsage = "`URL` that the cluster calls at the end, signed with the secret in ECS_WEBHOOK_SECRET"

// Webhook returns the webhook for the value of --webhook, or nil if that is empty. Its secret comes from a variable.
func (e *Env) Webhook(url string) (*api.Webhook, error) {
	if url == "" {
		return nil, nil
	}
	secret := e.Vars.Get("ECS_WEBHOOK_SECRET")
	if secret == "" {
		return nil, errors.New("--webhook needs the secret that signs the calls in ECS_WEBHOOK_SECRET: " +
			"make one with `echo whsec_$(openssl rand -base64 32)`, and give it to the receiver too")
	}
	return &api.Webhook{URL: url, Secret: secret}, nil
}
