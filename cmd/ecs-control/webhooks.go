package main

import (
	"flag"
	"fmt"

	"ecs/control/api/limit"
	"ecs/control/webhook/target"
	"ecs/internal/daemon"
)

// webhookOptions are the settings for webhooks, and the guard that checkWebhooks makes of them.
type webhookOptions struct {
	webhookAllow daemon.List
	webhookPause bool
	webhookGuard target.Guard
}

func (o *webhookOptions) define(fs *flag.FlagSet) {
	fs.Var(&o.webhookAllow, "webhook-allow", "`ADDRESSES` or prefixes that the webhooks of all keys may call although they are not public, such as 10.1.2.0/24; default: none")
	fs.BoolVar(&o.webhookPause, "webhook-pause", false, "call no webhooks while this node leads, as in a copy of a cluster that is restored for a test; their deliveries wait")
}

func (o *webhookOptions) checkWebhooks() (err error) {
	if o.webhookGuard.Allowed, err = limit.ParseProxies(o.webhookAllow); err != nil {
		return fmt.Errorf("--webhook-allow: want addresses, or prefixes such as 10.1.2.0/24: %w", err)
	}
	return nil
}
