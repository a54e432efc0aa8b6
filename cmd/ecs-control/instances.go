package main

import (
	"errors"
	"flag"
	"fmt"
	"strings"

	"ecs/control/cluster/ca"
	"ecs/internal/gce/identity"
)

// instanceOptions say which Google Compute Engine instances may join without a token.
type instanceOptions struct{ project, controlAccount, agentAccount string }

func (o *instanceOptions) define(fs *flag.FlagSet) {
	fs.StringVar(&o.project, "gce-project", "", "Google Cloud `PROJECT` whose Compute Engine instances may join with their signed identity instead of a join token; empty: none may")
	fs.StringVar(&o.controlAccount, "gce-control-account", "", "`EMAIL` of the service account of instances of --gce-project that may become control nodes and agents; control nodes get all keys of the cluster")
	fs.StringVar(&o.agentAccount, "gce-agent-account", "", "`EMAIL` of the service account of instances of --gce-project that may become agents")
}

func (o *instanceOptions) checkInstances() error {
	var faults []error
	for name, account := range map[string]string{"gce-control-account": o.controlAccount, "gce-agent-account": o.agentAccount} {
		if user, domain, _ := strings.Cut(account, "@"); account != "" && (user == "" || domain == "") {
			faults = append(faults, fmt.Errorf("--%s %q: want the email address of a service account", name, account))
		}
	}
	switch {
	case o.project == "" && (o.controlAccount != "" || o.agentAccount != ""):
		faults = append(faults, errors.New("--gce-control-account and --gce-agent-account require --gce-project"))
	case o.project != "" && o.controlAccount == "" && o.agentAccount == "":
		faults = append(faults, errors.New("--gce-project requires --gce-control-account, --gce-agent-account or both"))
	}
	return errors.Join(faults...)
}

// instances returns nil if no instance may join without a token.
func (o *instanceOptions) instances() *ca.Instances {
	if o.project == "" {
		return nil
	}
	return &ca.Instances{Project: o.project, ControlAccount: o.controlAccount, AgentAccount: o.agentAccount, Verify: identity.NewVerifier().Verify}
}
